import type { EventInput } from '../produce/event-input.js';
import type { Event } from '../read/event.js';

/** Converts between plain events and an application's representation. */
export interface EventForm<Out, In> {
  /** Throws UNEXPECTED_EVENT if the event cannot be converted. */
  decode(event: Event): Out;
  /** Throws INVALID_ARGUMENT, which names the event and what is wrong with it. */
  encode(inputs: readonly In[]): readonly EventInput[];
}

export const AS_IT_IS: EventForm<Event, EventInput> = {
  decode: (event) => event,
  encode: (inputs) => inputs,
};
