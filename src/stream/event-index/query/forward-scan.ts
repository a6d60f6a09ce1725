import { LIMITS, logIndex } from '../../../base/index.ts';
import { type LogRecord, plainSizeOf } from '../../../codecs/index.ts';
import type { CommittedLog } from '../../base/ports.ts';
import type { Span } from '../keys/posting.ts';

/** Many reads want only one page of events, so steps start small and grow. */
const FIRST_RECORDS = 64;
const GROWTH = 2;
/** The objects of more records would outlive two collections of V8's young generation, and be promoted. */
const RECORDS_MAX = 1024;

/** Reads a log from the start of a span, in steps that are limited by their size after decompression. */
export class ForwardScan {
  private readonly log: CommittedLog;
  /** The ratio of stored to decompressed bytes in the last step. Used to avoid reading records that will not fit. */
  private share = 1;
  private size = FIRST_RECORDS;

  constructor(log: CommittedLog) {
    this.log = log;
  }

  /** Returns the first records of a span, at least one. */
  async read({ from, to }: Span): Promise<LogRecord[]> {
    const last = logIndex(Math.min(to, from + this.size - 1));
    this.size = Math.min(RECORDS_MAX, GROWTH * this.size);
    const records = await this.log.read(logIndex(from), last, Math.ceil(this.share * LIMITS.readChunkBytes));
    let count = 0;
    let stored = 0;
    let plain = 0;
    for (const record of records) {
      stored += record.bytes.byteLength;
      plain += plainSizeOf(record);
      this.share = stored / plain;
      if (count > 0 && plain > stored && plain > LIMITS.readChunkBytes) return records.slice(0, count);
      count++;
    }
    return records;
  }
}
