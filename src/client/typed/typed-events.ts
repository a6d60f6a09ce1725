import type { EventForm } from '../produce/event-form.ts';
import type { EventIterator } from '../read/event.ts';

/** Iterates over the typed events of a read. */
export class TypedEvents<Out> implements AsyncIterable<Out>, AsyncIterator<Out, undefined, undefined> {
  private readonly events: EventIterator;
  private readonly form: EventForm<Out, never>;
  /** Wraps the first call of `next`. */
  private checked: ((reading: Promise<unknown>) => Promise<unknown> | undefined) | undefined;
  private first: Promise<unknown> | undefined;

  /** @internal */
  constructor(events: EventIterator, form: EventForm<Out, never>, checked: TypedEvents<Out>['checked']) {
    this.checked = checked;
    this.events = events;
    this.form = form;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Out, undefined>> {
    try {
      const reading = this.events.next();
      this.first ??= this.checked?.(reading);
      this.checked = undefined;
      const next = this.first === undefined ? await reading : (await Promise.all([reading, this.first]))[0];
      this.first = undefined;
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
