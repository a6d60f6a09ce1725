import type { EventInput } from '../produce/event-input.js';
import type { Event } from '../read/event.js';

/** Converts between plain events and an application's representation. */
export interface EventForm<Out, In> {
  /** Throws UNEXPECTED_EVENT if the event cannot be converted. */
  decode(event: Event): Out;
  /** Throws INVALID_ARGUMENT naming the invalid event and the problem. */
  encode(inputs: readonly In[]): readonly EventInput[];
  /**
   * False if the event must wait for a newer deployment of the application. If this method is absent, no event waits.
   */
  knows?(event: Event): boolean;
  /** False if no definition matches the namespace. Without this method, every event is defined. */
  defines?(event: Event): boolean;
  /** Converts the templates and tag values in the options of a filter or a condition. */
  plainTerms?<Options>(options: Options): Options;
  /** Changes when a definition is added or removed, or gets another version. */
  readonly signature?: string;
}

export const UNTYPED_FORM: EventForm<Event, EventInput> = {
  decode: (event) => event,
  encode: (inputs) => inputs,
};
