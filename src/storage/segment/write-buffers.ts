/** A database that holds what was written to it in memory. */
export interface Buffering {
  /** Makes a table of it. Never rejects. */
  flush(): Promise<void>;
}

/**
 * Bounds what the open segments of all groups hold in LevelDB's memory. Each holds all that was written to it, so a
 * thousand streams would take as much as a thousand segments. Beyond the bound the largest are flushed, as by RocksDB's
 * write buffer manager.
 */
export class WriteBuffers {
  private readonly limitBytes: number;
  private readonly buffered = new Map<Buffering, number>();
  private bytes = 0;
  private flushing: Promise<unknown> = Promise.resolve();

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  get isFull(): boolean {
    return this.bytes > this.limitBytes;
  }

  wrote(database: Buffering, bytes: number): void {
    this.buffered.set(database, bytes + (this.buffered.get(database) ?? 0));
    this.bytes += bytes;
  }

  /** It holds nothing any more. */
  forget(database: Buffering): void {
    this.bytes -= this.buffered.get(database) ?? 0;
    this.buffered.delete(database);
  }

  /**
   * Begins to flush what is too much, and is called while nothing is being written. It waits only for the flushes of
   * the call before, so that writes can't outrun them.
   */
  async relieve(): Promise<void> {
    await this.flushing;
    const flushes: Promise<void>[] = [];
    for (const [database] of [...this.buffered].sort(([, one], [, other]) => other - one)) {
      if (!this.isFull) break;
      this.forget(database);
      flushes.push(database.flush());
    }
    this.flushing = Promise.all(flushes);
  }
}
