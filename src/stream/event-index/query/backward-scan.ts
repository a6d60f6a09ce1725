import { assert, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../../base/index.ts';
import { type LogRecord, plainSizeOf } from '../../../codecs/index.ts';
import type { CommittedLog } from '../../base/ports.ts';
import type { Span } from '../keys/posting.ts';

/** Most backward reads want only the newest few events. */
const FIRST_RECORDS = 16;

/** Reads a log from the end of a span. The log can only be read forward, so this guesses how many records fit. */
export class BackwardScan {
  private readonly log: CommittedLog;
  private size = FIRST_RECORDS;

  constructor(log: CommittedLog) {
    this.log = log;
  }

  /** Returns the last records of a span in log order, at least one. */
  async read({ from, to }: Span): Promise<LogRecord[]> {
    for (;;) {
      const first = Math.max(from, to - this.size + 1);
      const records = await this.readAll(logIndex(first), logIndex(to));
      if (records !== undefined) return records;
      this.size = Math.max(1, Math.floor((to - first + 1) / 4));
    }
  }

  /**
   * Returns undefined if the caller must try fewer records, because these exceed the size of one read or because an
   * older record is corrupt.
   */
  private async readAll(from: LogIndex, to: LogIndex): Promise<LogRecord[] | undefined> {
    const records: LogRecord[] = [];
    let bytes = 0;
    try {
      // Two reads are needed if only the newer records are cached.
      while (from + records.length <= to) {
        if (bytes >= LIMITS.readChunkBytes) return undefined;
        const read = await this.log.read(logIndex(from + records.length), to, LIMITS.readChunkBytes - bytes);
        assert(read.length > 0, 'a log read returned no records');
        for (const record of read) {
          records.push(record);
          bytes += plainSizeOf(record);
        }
      }
    } catch (error) {
      if (error instanceof FlotillaError && error.code === 'DATA_LOSS' && from < to) return undefined;
      throw error;
    }
    // The log limits a read by its stored size, which compressed records exceed.
    if (bytes > 2 * LIMITS.readChunkBytes && from < to) return undefined;
    if (bytes < LIMITS.readChunkBytes / 4) this.size = Math.max(this.size, 2 * records.length);
    return records;
  }
}
