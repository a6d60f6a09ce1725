/** Tracks the memory used by the unsettled events of a node's consumer groups, or of its webhooks. */
export class GroupMemory {
  bytes = 0;
  /** The memory of unloaded events (see `Backoffs`), which `bytes` excludes. */
  unloadedBytes = 0;
  /** One-shot callbacks that run when memory is freed. */
  readonly waiting = new Set<() => void>();

  changed(bytes: number): void {
    this.bytes += bytes;
    if (bytes >= 0 || this.waiting.size === 0) return;
    for (const wake of this.waiting) wake();
    this.waiting.clear();
  }
}
