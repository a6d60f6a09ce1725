import { runSliced, type TimeSlices } from '../../../async/index.ts';
import { logIndex, present } from '../../../base/index.ts';
import { type LogRecord, type LogTail, tailAfter } from '../../../codecs/index.ts';
import { readLinked } from '../keys/link-keys.ts';
import type { CountedLog } from '../links/events-at.ts';
import { IndexFault } from '../tree/folder.ts';
import type { MemoryTable } from '../tree/memory-table.ts';

/** The source and the limits of a pass over records that were indexed before. */
export interface Reindexing {
  readonly log: CountedLog;
  readonly slices: TimeSlices;
  readonly signal: AbortSignal;
  /** A table is full at this size, or when it covers this much of the log. */
  readonly tableBytes: number;
}

const READ_BYTES = 256 * 1024;

/** The position after an applied record, or the start of the log if retention has removed the record. */
export async function tailAt(log: CountedLog, index: number): Promise<LogTail> {
  if (index <= log.begin.index) return log.begin;
  const [record] = await log.read(logIndex(index), logIndex(index), 1);
  return tailAfter(present(record, 'an applied record is missing'));
}

/** Adds applied records to a table, until it is full or reaches `through`. */
export async function fillTable(
  table: MemoryTable,
  through: number,
  { log, slices, signal, tableBytes }: Reindexing,
  onAdded?: (record: LogRecord) => Promise<void> | undefined,
): Promise<void> {
  while (table.tail.index < through) {
    if (signal.aborted) throw new IndexFault('unavailable', 'the rebuild was stopped');
    const records = await log.read(logIndex(table.tail.index + 1), logIndex(through), Math.min(READ_BYTES, tableBytes));
    present(records[0], 'an applied record is missing');
    for (const record of records) {
      const linked = record.kind === 'tag-links' ? await readLinked(log, record, slices) : undefined;
      await runSliced(slices, table.adding(record, linked));
      await onAdded?.(record);
      if (table.memoryBytes >= tableBytes || table.logBytes >= tableBytes) return;
      if (slices.isDue) await slices.next();
    }
  }
}
