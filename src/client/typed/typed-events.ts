import type { EventForm } from '../produce/event-form.js';
import type { EventIterator } from '../read/event.js';

/** Iterates over the typed events of a read. */
export class TypedEvents<Out> implements AsyncIterable<Out>, AsyncIterator<Out, undefined, undefined> {
  private readonly events: EventIterator;
  private readonly form: EventForm<Out, never>;
  /** Runs with the first call of `next`. */
  private checkTags: (() => Promise<void> | undefined) | undefined;
  private checking: Promise<void> | undefined;

  /** @internal */
  constructor(events: EventIterator, form: EventForm<Out, never>, checkTags: TypedEvents<Out>['checkTags']) {
    this.checkTags = checkTags;
    this.events = events;
    this.form = form;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Out, undefined>> {
    this.checking ??= this.checkTags?.();
    this.checkTags = undefined;
    try {
      const reading = this.events.next();
      const next = this.checking === undefined ? await reading : (await Promise.all([reading, this.checking]))[0];
      this.checking = undefined;
      return next.done === true ? next : { done: false, value: this.form.decode(next.value) };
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
