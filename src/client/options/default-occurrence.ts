/** An event without an occurrence time reports its timestamp. A copy must not store that as a given time. */

const TIMESTAMP: PropertyDescriptor = {
  configurable: true,
  get(this: { readonly timestamp: Date }): Date {
    return this.timestamp;
  },
  set(this: object, value: unknown): void {
    Object.defineProperty(this, 'occurredAt', { value, enumerable: true, writable: true });
  },
};

/** Gives a typed event an `occurredAt` that JSON and a spread leave out. */
export function withDefaultOccurrence<Typed extends object>(event: Typed): Typed & { readonly occurredAt: Date } {
  return Object.defineProperty(event, 'occurredAt', TIMESTAMP) as Typed & { readonly occurredAt: Date };
}

/** Whether part of an aggregate's state is a typed event. A snapshot stores it without its default `occurredAt`. */
export function isTypedEvent(value: object): boolean {
  return 'template' in value && 'dataVersion' in value && 'timestamp' in value && value.timestamp instanceof Date;
}

/** Whether an input is an event that was read, typed or not, and whose producer gave no time. */
export function hasDefaultOccurrence(input: object): boolean {
  if (!('timestamp' in input)) return false;
  // Each entry point bundles its own classes, so `instanceof` would miss some events.
  if ('givenOccurrenceMs' in input && typeof input.givenOccurrenceMs === 'function')
    return input.givenOccurrenceMs() === undefined;
  return Object.getOwnPropertyDescriptor(input, 'occurredAt')?.enumerable === false;
}
