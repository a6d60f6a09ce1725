import type { EventForm, TagCheck } from '../produce/event-form.js';
import type { EventIterator } from '../read/event.js';

/** Iterates over the typed events of a read. */
export class TypedEvents<Out> implements AsyncIterable<Out>, AsyncIterator<Out, undefined, undefined> {
  private readonly events: EventIterator;
  private readonly form: EventForm<Out, never>;
  /** Runs with the first call of `next`. */
  private tagCheck: TagCheck | undefined;

  /** @internal */
  constructor(events: EventIterator, form: EventForm<Out, never>, tagCheck: TagCheck | undefined) {
    this.tagCheck = tagCheck;
    this.events = events;
    this.form = form;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Out, undefined>> {
    const { tagCheck } = this;
    this.tagCheck = undefined;
    const next = await (tagCheck?.warnDuring(this.events.next()) ?? this.events.next());
    if (next.done === true) return next;
    try {
      return { done: false, value: this.form.decode(next.value) };
    } catch (error) {
      // `for await` does not call `return` after `next` throws, so close the read here.
      await this.events.return();
      throw error;
    }
  }

  async return(): Promise<IteratorResult<Out, undefined>> {
    await this.events.return();
    return { done: true, value: undefined };
  }
}
