/** A database that holds what was written to it in memory. */
export interface Buffering {
  /** Makes a table of it. Never rejects. */
  flush(): Promise<void>;
}

/** Flushing begins at this share of the bound: the rest is for what is written meanwhile. */
const FLUSHING_SHARE = 0.75;
/** Each holds one of libuv's threads, which all writes and reads need, and LevelDB does one after another. */
const FLUSHES_AT_ONCE = 2;

/**
 * Bounds what the open segments of all groups hold in LevelDB's memory. Each holds all that was written to it, so a
 * thousand streams would take as much as a thousand segments. Near the bound the largest are flushed, as by RocksDB's
 * write buffer manager.
 */
export class WriteBuffers {
  private readonly limitBytes: number;
  private readonly buffered = new Map<Buffering, number>();
  private bytes = 0;
  private readonly flushing = new Set<Promise<void>>();

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  get isFull(): boolean {
    return this.bytes > FLUSHING_SHARE * this.limitBytes;
  }

  wrote(database: Buffering, bytes: number): void {
    this.buffered.set(database, bytes + (this.buffered.get(database) ?? 0));
    this.bytes += bytes;
  }

  bytesOf(database: Buffering): number {
    return this.buffered.get(database) ?? 0;
  }

  /** It holds nothing any more. */
  forget(database: Buffering): void {
    this.bytes -= this.buffered.get(database) ?? 0;
    this.buffered.delete(database);
  }

  /** Begins flushes, and is called while nothing is being written. Only beyond the bound it waits for them. */
  async relieve(): Promise<void> {
    this.beginFlushes();
    while (this.bytes > this.limitBytes) {
      await Promise.race(this.flushing);
      this.beginFlushes();
    }
  }

  private beginFlushes(): void {
    while (this.isFull && this.flushing.size < FLUSHES_AT_ONCE) {
      const [largest] = [...this.buffered].reduce((one, other) => (other[1] > one[1] ? other : one));
      this.forget(largest);
      const flush: Promise<void> = largest.flush().then(() => void this.flushing.delete(flush));
      this.flushing.add(flush);
    }
  }
}
