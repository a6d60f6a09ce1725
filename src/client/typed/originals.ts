/**
 * Remembers the drafts and typed events of this process by the objects that a spread of them keeps. Their own
 * properties cannot hold this, because programs compare drafts and derive idempotency keys from their JSON.
 */

export interface OriginalDraft {
  /** The definition that created it. */
  readonly kind: object;
  readonly template: string;
  readonly version: number;
  readonly namespace: string;
  readonly type: string | undefined;
  readonly passedTags: readonly string[];
  readonly derivedTags: readonly string[];
}

export interface OriginalEvent {
  readonly namespace: string;
  readonly data: unknown;
  readonly tags: readonly string[];
}

class Originals<Original> {
  private readonly byPart = new WeakMap<object, Original>();

  add(part: unknown, original: Original): void {
    if (typeof part === 'object' && part !== null) this.byPart.set(part, original);
  }

  of(part: unknown): Original | undefined {
    return this.byPart.get(part as object);
  }
}

/** By their data, and by the tag list and metadata that `event()` created for them. */
export const DRAFTS = new Originals<OriginalDraft>();

/** By their `params`. */
export const READ_EVENTS = new Originals<OriginalEvent>();
