/** A holder of budgeted bytes that can be forced to release them. */
export interface Evictable {
  /** Must release the holder's bytes and remove it from the eviction list before returning. */
  evict(): void;
}

/**
 * Limits the bytes held at once. Bytes also count against the parent budget, if any. Above the limit, the holder that
 * has been on the eviction list longest is evicted first, because a holder that makes progress does not stay on the
 * list for long.
 */
export class ByteBudget {
  private readonly limitBytes: number;
  private readonly parent: ByteBudget | undefined;
  /** Oldest first. */
  private readonly evictable = new Set<Evictable>();
  private held = 0;

  constructor(limitBytes: number, parent?: ByteBudget) {
    this.limitBytes = limitBytes;
    this.parent = parent;
  }

  get heldBytes(): number {
    return this.held;
  }

  /**
   * Returns false if the limit is still exceeded after evicting every listed holder. The bytes are charged either way.
   */
  take(bytes: number): boolean {
    this.held += bytes;
    // Evict from this budget first, so that the holders of an exceeded child budget are evicted before those of its
    // siblings.
    const fits = this.makeRoom();
    return (this.parent?.take(bytes) ?? true) && fits;
  }

  release(bytes: number): void {
    this.held -= bytes;
    this.parent?.release(bytes);
  }

  /** Makes `holder` evictable. If it is already listed, it keeps its position. */
  list(holder: Evictable): void {
    this.evictable.add(holder);
    this.parent?.list(holder);
  }

  unmarkEvictable(holder: Evictable): void {
    this.evictable.delete(holder);
    this.parent?.unmarkEvictable(holder);
  }

  private makeRoom(): boolean {
    while (this.held > this.limitBytes) {
      const [oldest] = this.evictable;
      if (oldest === undefined) return false;
      oldest.evict();
    }
    return true;
  }
}
