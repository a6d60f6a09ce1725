import { dirname, join } from 'node:path';
import { runSliced } from '../../async/index.ts';
import { counter, FlotillaError, ignoreFailure, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import type { BlankAudit, PurgePacing, RecordPurge, StoredPurge } from '../../stream/index.ts';
import { bytesToOpen, type Disk, readCheckedFile, replaceCheckedFile, unlessDataLoss } from '../disk/index.ts';
import type { Segment } from '../segment/index.ts';
import { planMerges, type SegmentRun } from './merge-plan.ts';
import { readAhead } from './read-ahead.ts';
import type { SegmentedLog } from './segmented-log.ts';

/**
 * A sample record that a purge has rewritten. If that record is later found unpurged, its segment has been replaced
 * with an old copy. `fingerprint` identifies database files that are known to hold the purged record, so that a start
 * need not open them.
 */
type Witness = readonly [index: LogIndex, purgedBy: LogIndex, fingerprint?: string];

/**
 * The content of a replica's `purged` file. If the file is missing or invalid, all erasures in the log are purged
 * again.
 */
interface PurgedFile {
  readonly incarnation: string;
  readonly through: LogIndex;
  /** Sample records that reveal a restored old segment, at most one per segment. */
  readonly witnesses: readonly Witness[];
}

export function readPurgedFile(disk: Disk, directory: string): Promise<PurgedFile | undefined> {
  return unlessDataLoss(readCheckedFile<PurgedFile>(disk, join(directory, 'purged')));
}

/** The parts of a purge that concern files outside the replica's directory. */
export interface NodePurge {
  /** Whether this many bytes fit without making the node reject writes. */
  hasSpaceFor(bytes: number): boolean;
  /** Resolves when all earlier writes have finished and no journal file holds their records. */
  removeJournal(): Promise<void>;
  deleteCopies(erasure: Pick<PurgedFile, 'incarnation' | 'through'>, isVoter: boolean): Promise<string[]>;
}

/** Removes erased data from one replica's log. ADR 40 lists the steps. */
export class LogPurge implements StoredPurge {
  through = logIndex(0);
  private readonly log: SegmentedLog;
  private readonly node: NodePurge;
  private readonly incarnation: string;
  private witnesses: readonly Witness[] = [];
  private audit: BlankAudit | undefined;
  /**
   * For each segment, the last erasure record whose data is known to be purged from it, so that a retry skips the
   * segment.
   */
  private readonly checked = new WeakMap<Segment, LogIndex>();

  private constructor(log: SegmentedLog, node: NodePurge) {
    this.log = log;
    this.node = node;
    this.incarnation = log.parts.segments.oldest.header.incarnation;
  }

  static async open(log: SegmentedLog, node: NodePurge): Promise<LogPurge> {
    const purge = new LogPurge(log, node);
    const stored = await readPurgedFile(log.parts.settings.disk, dirname(log.parts.path));
    if (stored?.incarnation !== purge.incarnation) return purge;
    purge.recordErasure(stored.through);
    const retained = stored.witnesses.filter(([index]) => index > log.parts.segments.oldest.before.index);
    const fingerprints = await readAhead(retained, ([index]) =>
      purge.fingerprintOf(log.parts.segments.containing(index)),
    );
    const witnesses: Witness[] = [];
    for (const [at, witness] of retained.entries()) {
      const verified = await purge.verify(witness, fingerprints[at]);
      if (verified === undefined) return purge;
      witnesses.push(verified);
    }
    purge.through = stored.through;
    purge.witnesses = witnesses;
    // The free space is not known yet. If the write fails, the old file stays valid, and the next start tries again.
    if (witnesses.some((each, at) => each !== retained[at]))
      await purge.store({ ...stored, witnesses }).catch(ignoreFailure);
    return purge;
  }

  /** Returns the witness with its current fingerprint, or undefined if its record is no longer purged. */
  private async verify(witness: Witness, fingerprint: string | undefined): Promise<Witness | undefined> {
    const [index, purgedBy, known] = witness;
    if (fingerprint !== undefined && fingerprint === known) return witness;
    const records = await unlessDataLoss(this.log.read(index, index, 1));
    // A corrupt segment needs no purge, because it is repaired from peers that have applied the erasure.
    if (records === undefined) return witness;
    if ((records[0]?.purgedBy ?? 0) < purgedBy) return undefined;
    return fingerprint === undefined ? witness : [index, purgedBy, fingerprint];
  }

  private async fingerprintOf({ isSealed, database }: Segment): Promise<string | undefined> {
    if (!isSealed) return undefined;
    // Without a fingerprint, a start reads the record, which reports any fault.
    return await this.log.parts.settings.disk.fingerprintDatabase?.(database.path).catch(ignoreFailure);
  }

  private store(content: PurgedFile): Promise<void> {
    const { path, settings } = this.log.parts;
    return replaceCheckedFile(settings.disk, join(dirname(path), 'purged'), content);
  }

  recordErasure(index: LogIndex): void {
    const { repairs } = this.log;
    if (index > repairs.erasureIndex) repairs.erasureIndex = index;
  }

  auditWith(audit: BlankAudit): void {
    this.audit = audit;
    this.log.scrub.audit = audit;
    this.log.repairs.onFetched = (records) => audit.add(records);
    this.log.repairs.onRepaired = () => audit.start();
  }

  async purgeLog(erased: RecordPurge, pacing: PurgePacing): Promise<void> {
    const { log } = this;
    const unchecked = (): Segment[] =>
      log.parts.segments.all.filter(
        (segment) => segment.before.index < erased.through && this.checked.get(segment) !== erased.through,
      );
    this.recordErasure(erased.through);
    await this.writing(log.checkpoints.thin());
    const mayJoin = (segment: Segment): boolean => log.checkpoints.isDispensable(segment);
    do {
      for (const run of planMerges(unchecked(), log.parts.settings.segmentBytes, mayJoin)) {
        if (pacing.slices.isDue) await pacing.slices.next();
        await pacing.step(() => this.writing(this.purgeRun(run, erased, pacing)));
      }
      // A repair or a rewrite by retention may have copied unpurged records into a new segment.
      await this.node.removeJournal();
      await log.repairs.settled;
      await log.removed();
      await pacing.pace(0);
    } while (unchecked().length > 0);
  }

  deleteCopies(through: LogIndex, isVoter: boolean): Promise<string[]> {
    return this.node.deleteCopies({ incarnation: this.incarnation, through }, isVoter);
  }

  async finish(through: LogIndex): Promise<void> {
    const { path, segments, settings } = this.log.parts;
    this.requireSpace(0);
    const witnesses = this.witnesses.filter(([index]) => index > segments.oldest.before.index);
    const content: PurgedFile = { incarnation: this.incarnation, through, witnesses };
    // A power cut could otherwise bring back a deleted segment, an abandoned rebuild or the journal.
    for (const directory of [path, dirname(path), dirname(dirname(path))])
      await this.writing(settings.disk.syncDirectory(directory));
    await this.writing(this.store(content));
    this.through = through;
    this.witnesses = witnesses;
  }

  private async purgeRun(run: SegmentRun, erased: RecordPurge, pacing: PurgePacing): Promise<void> {
    const { segments } = this.log.parts;
    // Retention or a snapshot may remove a segment at any time.
    const isInLog = (): boolean => run.every((segment) => segments.includes(segment));
    try {
      let isAffected = false;
      for (const segment of run) {
        if (!isInLog()) return;
        if (await this.prepare(segment, erased, pacing)) isAffected = true;
      }
      const purged = isAffected ? [await this.rewrite(run, erased, pacing)] : run;
      for (const segment of purged) if (segment !== undefined) this.checked.set(segment, erased.through);
    } catch (error) {
      if (isInLog() || !(error instanceof FlotillaError)) throw error;
    }
  }

  /** Purges a segment's checkpoint, and returns whether its records must be rewritten. */
  private async prepare(segment: Segment, erased: RecordPurge, pacing: PurgePacing): Promise<boolean> {
    const { before, tail } = segment;
    // The previous purge has already removed the aggregate snapshots and webhook responses that precede its erasure
    // record. It may have had to keep the webhook errors.
    const { through, erasesErrorsFrom = 0 } = erased;
    const keepsErrors = through < erasesErrorsFrom;
    const cleanThrough = this.through < erasesErrorsFrom && !keepsErrors ? 0 : this.through;
    const isNew = tail.index > cleanThrough;
    const hasLinks = erased.hasLinks?.(before.index, tail.index) === true;
    const hasEvents = erased.counters.overlaps(before.nextCounter, tail.nextCounter - 1);
    const hasOthers = hasLinks || erased.recurring.overlaps(before.index + 1, tail.index);
    const isListed = hasEvents || hasOthers;
    // Every checkpoint after a schedule's record repeats its event.
    if (!isNew && !isListed && !erased.recurring.overlaps(1, before.index)) return false;
    this.requireSpace(0);
    await this.log.checkpoints.purge(segment, through, erased.recurring, keepsErrors);
    if (isNew && (await this.mayHoldTruncated(segment))) return true;
    if (hasEvents && !hasOthers && (await this.wasReceivedPurged(segment, erased, pacing))) return false;
    if (hasEvents && (await this.holdsFirstErased(segment, erased, pacing))) return true;
    return (isListed || segment.quotingIndex > cleanThrough) && (await this.holdsErased(segment, erased, pacing));
  }

  /**
   * Whether a segment's LevelDB files may still contain records that were truncated from the log. A truncation happens
   * shortly before the start of a term, and leaves a database with more writes than records.
   */
  private async mayHoldTruncated(segment: Segment): Promise<boolean> {
    const { segments, settings } = this.log.parts;
    const starts = [...segment.termStarts, ...(segments.following(segment)?.termStarts ?? [])];
    if (!starts.some(({ index }) => index > Math.max(1, this.through))) return false;
    if (!segment.isSealed) return true;
    // If the files are unreadable, the rewrite reports or repairs that.
    const writes = await settings.disk.countDatabaseWrites?.(segment.database.path).catch(ignoreFailure);
    return writes !== segment.tail.index - segment.before.index;
  }

  /**
   * Whether the few records that a segment lists as `quoting` are purged, and hold all its erased events. A new replica
   * would otherwise read its whole log again, although its leader has purged that.
   */
  private async wasReceivedPurged(segment: Segment, erased: RecordPurge, pacing: PurgePacing): Promise<boolean> {
    const { before, tail, quoting } = segment;
    if (quoting === undefined) return false;
    let next = erased.counters.firstFrom(before.nextCounter);
    for (const index of quoting.filter((each) => each < erased.through)) {
      const records = await this.log.read(index, index, 1);
      const [record] = records;
      if (record === undefined || record.firstCounter > next) return false;
      if ((await runSliced(pacing.slices, erased.purging(record))) !== record) return false;
      next = erased.counters.firstFrom(record.firstCounter + record.eventCount);
      await this.reportReceived(records);
      this.recordWitness(segment, records);
      await pacing.pace(bytesOf(records));
    }
    return next >= tail.nextCounter;
  }

  /** Looks up one erased event, which usually saves reading a segment before it is rewritten. */
  private async holdsFirstErased({ before }: Segment, erased: RecordPurge, { slices }: PurgePacing): Promise<boolean> {
    const index = await this.log.indexOfCounter(counter(erased.counters.firstFrom(before.nextCounter)));
    const [record] = index === undefined ? [] : await this.log.read(index, index, 1);
    return record !== undefined && (await runSliced(slices, erased.purging(record))) !== record;
  }

  /**
   * Whether a segment still contains erased data. If an interrupted purge has already rewritten the segment, this also
   * records a `Witness` for it.
   */
  private async holdsErased(segment: Segment, erased: RecordPurge, { slices, pace }: PurgePacing): Promise<boolean> {
    const last = logIndex(Math.min(segment.tail.index, erased.through - 1));
    for (let next = logIndex(segment.before.index + 1); next <= last;) {
      const records = await this.log.read(next, last, LIMITS.readChunkBytes);
      for (const record of records) {
        if (slices.isDue) await slices.next();
        if ((await runSliced(slices, erased.purging(record))) !== record) return true;
      }
      await this.reportReceived(records);
      this.recordWitness(segment, records);
      if (records.length === 0) break;
      next = logIndex(next + records.length);
      await pace(bytesOf(records));
    }
    return false;
  }

  private async rewrite(
    [segment, ...merged]: SegmentRun,
    erased: RecordPurge,
    { slices, pace }: PurgePacing,
  ): Promise<Segment | undefined> {
    // The copy is written twice: to a write-ahead log and then to a table.
    let neededBytes = 2 * bytesToOpen(merged.reduce((sum, { bytes }) => sum + bytes, segment.bytes));
    this.requireSpace(neededBytes);
    let witness: LogRecord | undefined;
    const replacement = await this.log.repairs.rewrite(segment, {
      merge: { segments: merged, isAllowed: (each) => this.log.checkpoints.isDispensable(each) },
      rewrite: async (records) => {
        await this.reportReceived(records);
        const purged: LogRecord[] = [];
        for (const record of records) {
          if (slices.isDue) await slices.next();
          purged.push(await runSliced(slices, erased.purging(record)));
        }
        witness ??= purged.find(({ purgedBy }) => purgedBy === erased.through);
        await pace(bytesOf(records));
        neededBytes -= bytesOf(records);
        this.requireSpace(neededBytes);
        return purged;
      },
    });
    if (replacement !== undefined && witness !== undefined)
      this.recordWitness(replacement, [witness], await this.fingerprintOf(replacement));
    return replacement;
  }

  private reportReceived(records: readonly LogRecord[]): Promise<void> | undefined {
    return this.audit?.add(records.filter(({ purgedBy = 0 }) => purgedBy > this.through));
  }

  /** Keeps the most recently purged record of each segment as its `Witness`. */
  private recordWitness({ before, tail }: Segment, records: readonly LogRecord[], fingerprint?: string): void {
    const isInside = ([index]: Witness): boolean => index > before.index && index <= tail.index;
    for (const { index, purgedBy } of records) {
      if (purgedBy === undefined || this.witnesses.some((each) => isInside(each) && each[1] >= purgedBy)) continue;
      const witness: Witness = fingerprint === undefined ? [index, purgedBy] : [index, purgedBy, fingerprint];
      this.witnesses = [...this.witnesses.filter((each) => !isInside(each)), witness];
    }
  }

  /** As for every write to the log, a failure leaves the files in an unknown state and stops the node. */
  private async writing(work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (cause) {
      if (cause instanceof FlotillaError && cause.code !== 'INTERNAL') throw cause;
      if (!this.log.repairs.isClosed) this.log.parts.settings.onFailure(cause);
      throw new FlotillaError('SHUTTING_DOWN', 'the storage has failed', { cause });
    }
  }

  private requireSpace(bytes: number): void {
    if (this.node.hasSpaceFor(bytes)) return;
    throw new FlotillaError('DISK_NEARLY_FULL', 'the disk has no space to purge erased events; they stay hidden');
  }
}

function bytesOf(records: readonly LogRecord[]): number {
  return records.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
}
