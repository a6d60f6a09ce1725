/** A database that buffers its writes in memory. */
export interface Buffering {
  /** Flushes the buffer to a table. Never rejects. */
  flush(): Promise<void>;
}

/** Flushing starts at this fraction of the limit. The rest is headroom for writes during the flush. */
const FLUSHING_SHARE = 0.75;
/** Each flush occupies one of libuv's threads, which all reads and writes need, and LevelDB runs flushes serially. */
const FLUSHES_AT_ONCE = 2;

/**
 * Limits the total memtable size of the open segments of all Raft groups. Each memtable holds everything written to its
 * segment, so a thousand streams would otherwise use the memory of a thousand segments. Near the limit, the largest are
 * flushed, as in RocksDB's write buffer manager.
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

  /** Stops counting a database whose buffer has been flushed or closed. */
  forget(database: Buffering): void {
    this.bytes -= this.buffered.get(database) ?? 0;
    this.buffered.delete(database);
  }

  /** Starts flushes, and waits for them only while the limit is exceeded. Must be called between writes. */
  async flushIfFull(): Promise<void> {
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
