import { FlotillaError, LIMITS, type LogIndex, logIndex, messageOf } from '../../base/index.ts';
import { follows, type LogRecord, type LogTail, openRecord, tailAfter } from '../../codecs/index.ts';
import { type DatabaseEntry, rethrowEnvironmentFailure } from '../../storage/disk/index.ts';
import { databasePath, SegmentContents } from '../../storage/segment/index.ts';
import { withDatabase } from '../locked-node.ts';

/** A range of corrupt or missing records in a segment. */
export interface CorruptRange {
  readonly from: LogIndex;
  readonly to: LogIndex;
  readonly what: string;
}

/**
 * Reads a segment record by record and collects all corruption, so that an operator can see how much data is left.
 * Startup, in contrast, stops at the first error.
 */
export class SegmentScan {
  readonly damages: CorruptRange[] = [];
  records = 0;
  bytes = 0;
  /** The summary of the unbroken chain of records from the start of the segment. */
  readonly contents: SegmentContents;
  private next: LogIndex;
  /** The position that the next record must continue. Undefined after a corrupt record. */
  private tail: LogTail | undefined;
  private readonly visit: (record: LogRecord) => void;

  constructor(before: LogTail, visit: (record: LogRecord) => void) {
    this.contents = SegmentContents.empty(before);
    this.next = logIndex(before.index + 1);
    this.tail = before;
    this.visit = visit;
  }

  /** The index of the last record found. */
  get lastIndex(): LogIndex {
    return logIndex(this.next - 1);
  }

  /** Rejects if the segment's database cannot be opened. */
  async run(directory: string, scratchPath: string): Promise<void> {
    await withDatabase(databasePath(directory), scratchPath, async (scan) => {
      try {
        await scan((entries) => {
          for (const entry of entries) this.take(entry);
        });
      } catch (error) {
        if (error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED') throw error;
        rethrowEnvironmentFailure(error);
        this.report(this.next, this.next, `this and later records can't be read: ${messageOf(error)}`);
      }
    });
  }

  /** Reports records as missing if the segment does not reach `index`. */
  requireThrough(index: LogIndex): void {
    if (this.lastIndex < index) this.report(this.next, index, 'missing');
  }

  private take({ index, bytes }: DatabaseEntry): void {
    if (!Number.isSafeInteger(index) || index < this.next) {
      this.report(this.next, this.next, `preceded by an entry that does not belong to this segment (key ${index})`);
      return;
    }
    if (index > this.next) this.report(this.next, logIndex(index - 1), 'missing');
    this.next = logIndex(index + 1);
    const record = this.opened(logIndex(index), bytes);
    if (record === undefined) return;
    if (this.tail !== undefined && !follows(this.tail, record))
      this.report(record.index, record.index, 'it does not continue the record before it');
    if (this.damages.length === 0) this.contents.add(record);
    this.tail = tailAfter(record);
    this.records++;
    this.bytes += bytes.byteLength;
    this.visit(record);
  }

  private opened(index: LogIndex, bytes: Uint8Array): LogRecord | undefined {
    try {
      const record = openRecord(bytes);
      if (record.index === index) return record;
      this.report(index, index, `found record ${record.index} instead`);
    } catch (error) {
      // A record from a newer release is not corrupt, but this release cannot verify it.
      if (error instanceof FlotillaError && error.code !== 'DATA_LOSS') throw error;
      rethrowEnvironmentFailure(error);
      this.report(index, index, 'damaged');
    }
    return undefined;
  }

  private report(from: LogIndex, to: LogIndex, what: string): void {
    this.tail = undefined;
    const last = this.damages.at(-1);
    if (last !== undefined && last.what === what && last.to === from - 1)
      this.damages[this.damages.length - 1] = { ...last, to };
    else if (this.damages.length < LIMITS.reportedDamages) this.damages.push({ from, to, what });
  }
}
