import { actorId, LIMITS, term } from '../../../base/index.ts';
import { follows, type LogRecord, type LogTail, tailAfter } from '../../../codecs/index.ts';
import { readBatch } from '../../../event/index.ts';
import type { Erased } from '../../../state-machines/stream/index.ts';
import { purgeRecord } from '../../../stream/index.ts';
import { ancestryRecord, counterBefore } from '../../ancestry-record.ts';
import { erasedBy } from '../../erased-data.ts';
import type { FoundRecord } from './found-records.ts';
import { placeholderRecord } from './placeholders.ts';
import type { LogStart, ReplicaCopy } from './replica-copy.ts';
import { type SalvagedRecord, salvagedAfter } from './salvaged-record.ts';

/** The most complete log of one Raft group: its most up-to-date replica, with gaps filled from the other replicas. */
export class SalvagedLog {
  readonly best: ReplicaCopy;
  readonly start: LogStart;
  private readonly others: readonly ReplicaCopy[];
  private erased: Promise<Erased | undefined> | undefined;

  private constructor(best: ReplicaCopy, others: readonly ReplicaCopy[], start: LogStart) {
    this.best = best;
    this.others = others;
    this.start = start;
  }

  /** Picks the best copy by comparing logs as a Raft election does. In a tie, the first copy wins. */
  static async of(copies: readonly ReplicaCopy[]): Promise<SalvagedLog | undefined> {
    const [best, ...others] = copies.toSorted(
      (a, b) =>
        b.last.term - a.last.term || b.last.index - a.last.index || Number(b.isLastKnown) - Number(a.isLastKnown),
    );
    if (best === undefined) return undefined;
    let start = await best.start();
    for (const other of others) {
      const { index } = start.before;
      if (!(lacksState(start) || best.hasLostStart(start)) || other.commitIndex < index) continue;
      const alternative = await other.start();
      // A later start may skip only events that retention has deleted.
      const isBetter = alternative.before.index <= index || (lacksState(start) && !other.hasLostStart(alternative));
      if (isBetter && !lacksState(alternative)) start = alternative;
    }
    return new SalvagedLog(best, others, start);
  }

  get isStateLost(): boolean {
    return lacksState(this.start);
  }

  /**
   * Yields an unbroken chain of records with their original indexes and counters. Placeholders fill the remaining gaps.
   */
  async *records(): AsyncGenerator<SalvagedRecord, void, undefined> {
    // Any of the copies may still contain erased events, so collect the erasures first.
    this.erased ??= erasedBy(this.plainRecords());
    const erased = await this.erased;
    for await (const salvaged of this.unpurgedRecords())
      yield erased === undefined ? salvaged : { ...salvaged, record: purgeRecord(salvaged.record, erased) };
  }

  private async *plainRecords(): AsyncGenerator<LogRecord, void, undefined> {
    for await (const { record } of this.unpurgedRecords()) yield record;
  }

  private async *unpurgedRecords(): AsyncGenerator<SalvagedRecord, void, undefined> {
    // The original and the salvaged tail have different checksums after the first placeholder.
    let original = this.start.before;
    let tail = this.start.before;
    let actor = actorId(1);
    function* fillUntil(index: number, nextCounter: number): Generator<SalvagedRecord> {
      if (hidesGap(index - tail.index, nextCounter - tail.nextCounter)) {
        const record = ancestryRecord(tail, [], nextCounter);
        tail = tailAfter(record);
        yield { record, missing: [], lostKeys: [], isUnreadable: true };
      }
      while (tail.index < index) {
        // Insert placeholder events as late as possible, so that no retention record points past a retained event.
        const count = Math.max(0, nextCounter - tail.nextCounter - LIMITS.eventsPerBatch * (index - tail.index - 1));
        const record = placeholderRecord(tail, term(Math.max(1, tail.term)), count, actor);
        tail = tailAfter(record);
        yield {
          record,
          missing: count === 0 ? [] : [[record.firstCounter, tail.nextCounter - 1]],
          lostKeys: [],
          isUnreadable: true,
        };
      }
    }
    for (let index = tail.index + 1; index <= this.best.last.index; index++) {
      const found = await this.find(index, original);
      if (found === undefined) continue;
      if (found.record.eventCount > 0) actor = readBatch(found.record.payload, 0)?.header.actor ?? actor;
      yield* fillUntil(index - 1, counterBefore(found.record));
      const salvaged = salvagedAfter(tail, found);
      [original, tail] = [tailAfter(found.record), tailAfter(salvaged.record)];
      yield salvaged;
    }
    yield* fillUntil(this.best.tail.index, this.best.tail.nextCounter);
  }

  private async find(index: number, before: LogTail): Promise<FoundRecord | undefined> {
    let partial: FoundRecord | undefined;
    for (const copy of [this.best, ...this.others]) {
      const found = await copy.recordAt(index);
      if (found === undefined || !mayFollow(before, found.record)) continue;
      if (!(await this.sharesHistory(copy, found.record))) continue;
      if (found.isIntact) return found;
      partial ??= found;
    }
    return partial;
  }

  /** An uncommitted record of another replica may belong to a history that a later leader replaced. */
  private async sharesHistory(copy: ReplicaCopy, { index, checksum }: LogRecord): Promise<boolean> {
    if (copy.last.term === this.best.last.term || index <= copy.commitIndex) return true;
    return (await this.best.recordAt(index + 1))?.record.previousChecksum === checksum;
  }
}

/** Generous, because early releases limited a record only by its size. */
const RECORD_EVENTS_MAX = 16 * LIMITS.eventsPerBatch;
const PLACEHOLDERS_MAX = 2 ** 30;

/** Whether unreadable records span more counters than events can explain, so that one was an ancestry record. */
function hidesGap(records: number, counters: number): boolean {
  return records > 0 && counters > Math.min(records * RECORD_EVENTS_MAX, PLACEHOLDERS_MAX);
}

function lacksState({ before, state }: LogStart): boolean {
  return before.index > 0 && state === undefined;
}

function mayFollow(before: LogTail, record: LogRecord): boolean {
  if (record.index === before.index + 1) return follows(before, record);
  return record.term >= before.term && record.firstCounter >= before.nextCounter;
}
