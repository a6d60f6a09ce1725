/** Reads the facts that nodes send only in the text of an error. This wording is part of the protocol. */
import type { FlotillaError } from './errors.ts';

/** The event for which a batch was rejected. */
export interface RejectedEvent {
  /** The zero-based position in the batch. */
  readonly position: number;
  /** Continues the event's name, such as `.namespace: must not be empty`. It says nothing about the other events. */
  readonly problem: string;
}

export function rejectedEventOf({ message }: FlotillaError): RejectedEvent | undefined {
  const [, position, problem] = /^events\[(\d+)\](.*?)(?:; nothing was appended)?$/s.exec(message) ?? [];
  return problem === undefined ? undefined : { position: Number(position), problem };
}

/** The id that ends a read's POSITION_REMOVED error, or undefined if the stream is empty. */
export function firstRetainedIdOf({ message }: FlotillaError): string | undefined {
  return /\d{25}$/.exec(message)?.[0];
}

/** The request field that an error is about. */
export interface RejectedField {
  /** As in the protocol, such as `start_after`. A setting is named without its `settings.` prefix. */
  readonly field: string;
  /** Continues the field's name, such as `: must be an event id`. */
  readonly problem: string;
}

/** Finds only names of several words, because the others are spelled alike in every API. */
export function rejectedFieldOf({ message }: FlotillaError): RejectedField | undefined {
  const [, field, problem = ''] = /^(?:settings\.)?([a-z]+(?:_[a-z]+)+)([:[.].*)$/s.exec(message) ?? [];
  return field === undefined ? undefined : { field, problem };
}
