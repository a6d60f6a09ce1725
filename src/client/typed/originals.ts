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

interface Originals<Original> {
  add(part: unknown, original: Original): void;
  of(part: unknown): Original | undefined;
}

/** Makes a subclass define its private fields on an existing object. */
class Existing {
  constructor(target: object) {
    // biome-ignore lint/correctness/noConstructorReturn: the returned object becomes the subclass's `this`
    return target;
  }
}

/** A private field is as invisible as an entry in a WeakMap, which would slow every draft and every read event. */
function createOriginals<Original>(): Originals<Original> {
  const ofFrozen = new WeakMap<object, Original>();
  return class Part extends Existing {
    #original: Original | undefined;

    static add(part: unknown, original: Original): void {
      if (typeof part !== 'object' || part === null) return;
      if (#original in part) part.#original = original;
      else if (Object.isExtensible(part)) new Part(part).#original = original;
      else ofFrozen.set(part, original);
    }

    static of(part: unknown): Original | undefined {
      if (typeof part !== 'object' || part === null) return undefined;
      return #original in part ? part.#original : ofFrozen.get(part);
    }
  };
}

/** By their data, and by the tag list and metadata that `event()` created for them. */
export const DRAFTS = createOriginals<OriginalDraft>();

const RECENT_NAMESPACES = 1024;

/** The last draft in each recent namespace. Dropping a whole generation is cheaper than evicting single entries. */
class RecentDrafts {
  private newer = new Map<string, OriginalDraft>();
  private older = this.newer;

  add(draft: OriginalDraft): void {
    if (this.newer.size >= RECENT_NAMESPACES) [this.older, this.newer] = [this.newer, new Map()];
    this.newer.set(draft.namespace, draft);
  }

  at(namespace: string): OriginalDraft | undefined {
    return this.newer.get(namespace) ?? this.older.get(namespace);
  }
}

/** Drafts of version 1 with derived tags. Their clones keep no object, and have no property that a literal lacks. */
export const RECENT_DRAFTS = new RecentDrafts();

/** By their `params`. */
export const READ_EVENTS = createOriginals<OriginalEvent>();
