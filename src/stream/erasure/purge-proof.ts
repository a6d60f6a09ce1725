import { CounterSet, counter, type LogIndex, logIndex } from '../../base/index.ts';
import { type Checkpoint, type LogRecord, sha256Hex } from '../../codecs/index.ts';
import { decodeErasure, type Erased, Removal, StreamMachine } from '../../state-machines/stream/index.ts';
import type { StreamLog } from '../context/stream-storage.ts';
import type { IndexWriter } from '../event-index/index.ts';
import { purgeRecord } from './purged-record.ts';
import { mayQuoteEvents } from './quoting-records.ts';

const DERIVED_DATA: Erased = Removal.NONE.before(logIndex(Number.MAX_SAFE_INTEGER));

/**
 * Checks that a restored log has never stored the data of its erasures, so that the node need not purge them again.
 * It may have: a backup keeps expired events, for example, which a replica purges.
 */
export class PurgeProof {
  private readonly log: StreamLog;
  private readonly start: Checkpoint | undefined;
  private readonly removals: Removal[] = [];
  /** The link and schedule records, from which only some erasures remove data. */
  private readonly dependent: LogIndex[] = [];
  private through = logIndex(0);
  /** The first record with derived data, which every later erasure removes. */
  private quotingIndex = Number.POSITIVE_INFINITY;

  /** `start` is undefined if the log starts at its first record. */
  constructor(log: StreamLog, start: Checkpoint | undefined) {
    this.log = log;
    this.start = start;
  }

  /** Call this with all records of the log, in order. */
  add(records: readonly LogRecord[]): void {
    for (const record of records) {
      const { kind, index, payload } = record;
      if (kind === 'erasure') {
        const part = decodeErasure(payload);
        this.removals.push(Removal.listedBy([part]).with(CounterSet.range(1, part.firstCounter - 1)));
        this.through = index;
      } else if (kind === 'tag-links' || kind === 'recurring') this.dependent.push(index);
      else if (index < this.quotingIndex && mayQuoteEvents(record) && purgeRecord(record, DERIVED_DATA) !== record)
        this.quotingIndex = index;
    }
  }

  /** Marks the log and its finished index as purged, if they are. */
  async finish(indexWriter: IndexWriter): Promise<void> {
    const { log, through } = this;
    if (through > 0 && (await this.isPurged()) && (await indexWriter.markPurged(through)))
      await log.purge?.finish(through);
  }

  private async isPurged(): Promise<boolean> {
    const { log, start, through } = this;
    const erased = Removal.union(this.removals).before(through);
    const { counters, recurring } = erased;
    if (this.quotingIndex < through) return false;
    if (start !== undefined && StreamMachine.decode(start.state).purge(sha256Hex, recurring)) return false;
    const purgedAt = async (index: LogIndex | undefined): Promise<LogRecord | undefined> => {
      const [record] = index === undefined ? [] : await log.read(index, index, 1);
      return record && purgeRecord(record, erased) === record ? record : undefined;
    };
    for (const index of this.dependent) if (index < through && (await purgedAt(index)) === undefined) return false;
    for (let next = counters.firstFrom(start?.before.nextCounter ?? 1); next <= counters.last;) {
      const record = await purgedAt(await log.indexOfCounter(counter(next)));
      if (record === undefined) return false;
      next = counters.firstFrom(Math.max(next + 1, record.firstCounter + record.eventCount));
    }
    return true;
  }
}
