import { FlotillaError } from '../../base/index.ts';
import type { EventId, NewEvent } from '../../event/index.ts';
import type { Metadata } from '../options/metadata.ts';
import type { AppendTerms } from './append-options.ts';
import { comparedWith, withDefaults } from './default-metadata.ts';
import { type EventInput, toNewEvents } from './event-input.ts';
import type { Receipt } from './receipt.ts';

export interface Response {
  /** The parent of the events that name none. */
  readonly parentId: EventId;
  readonly inputs: readonly EventInput[];
  readonly terms: AppendTerms;
  readonly defaults: Metadata | undefined;
}

/** An idempotency key identifies the events as the caller passed them, so responses to two events can share it. */
export async function appendResponse(
  { parentId, inputs, terms, defaults }: Response,
  send: (events: readonly NewEvent[], terms: AppendTerms) => Promise<Receipt>,
): Promise<Receipt> {
  if (terms.idempotencyKey === '') return await send(withDefaults(toNewEvents(inputs, parentId), defaults), terms);
  const passed = toNewEvents(inputs);
  const children = passed.map((event) => ({ ...event, parentId: event.parentId ?? parentId }));
  const events = withDefaults(children, defaults);
  const withoutParent = comparedWith(terms, passed);
  const withParent = comparedWith(terms, children);
  try {
    return await send(events, withoutParent);
  } catch (error) {
    if (!(error instanceof FlotillaError) || error.reason !== 'IDEMPOTENCY_KEY_REUSED') throw error;
    // The stored digest includes the parent if an append named it, or if the key is from before 0.8.0.
    return await send(events, withParent);
  }
}
