import { LIMITS, logIndex } from '../../base/index.ts';
import { isSamePosition } from '../../codecs/index.ts';
import type { BlankAudit } from '../../stream/index.ts';
import { type DatabaseFault, isStoredAs, type Pace, unlessCorrupt } from '../disk/index.ts';
import {
  CorruptSegmentError,
  footerPath,
  headerPath,
  readFooter,
  readHeader,
  type Segment,
  writeHeader,
} from '../segment/index.ts';
import type { LogCheckpoints } from './log-checkpoints.ts';
import type { ScrubStep } from './scrubber.ts';
import type { LogParts } from './segment-list.ts';
import type { SegmentRepairs } from './segment-repairs.ts';

export interface ScrubbedLog extends LogParts {
  readonly repairs: SegmentRepairs;
  readonly checkpoints: LogCheckpoints;
  /** Runs an action, and retries it after a concurrent removal or after repairing the corruption that it reports. */
  readonly withRepair: <Result>(action: () => Promise<Result>) => Promise<Result>;
}

/** A header or footer is charged to the rate limit as one page. */
const PAGE_BYTES = 4096;
const NEWEST_SEGMENTS = 8;

/** Provides the scrub steps for one log. */
export class LogScrub {
  audit: BlankAudit | undefined;
  private readonly log: ScrubbedLog;

  constructor(log: ScrubbedLog) {
    this.log = log;
  }

  /** Checks the files at both ends of the log, which a running node rarely reads but needs at its next start. */
  *ends(): Generator<ScrubStep> {
    const { segments } = this.log;
    for (const segment of this.endSegments) yield* this.headerAndFooter(segment);
    yield this.step(segments.newest, (pace) => this.checkOpen(segments.newest, pace));
    // Oldest first, because a checkpoint is rebuilt from the one before it.
    for (const segment of this.endSegments) yield this.checkpoint(segment);
  }

  /** Checks the records, and if `withFiles`, the files that {@link ends} leaves out. */
  *history(withFiles: boolean): Generator<ScrubStep> {
    const { segments, repairs } = this.log;
    const { endSegments } = this;
    for (const segment of segments.all.filter(({ isSealed }) => isSealed)) {
      if (withFiles && !endSegments.includes(segment))
        yield* [this.checkpoint(segment), ...this.headerAndFooter(segment)];
      yield this.step(segment, (pace) => this.checkSealed(segment, pace));
    }
    const { newest } = segments;
    if (repairs.erasureIndex === 0) return;
    // The open segment holds purged records if the replica has received them from a peer.
    yield this.step(newest, (pace) => this.checkRecords(newest, repairs.erasureIndex, pace));
    yield async () => this.audit?.start();
  }

  private get endSegments(): Segment[] {
    const { all, oldest } = this.log.segments;
    return [...new Set([oldest, ...all.slice(-NEWEST_SEGMENTS)])];
  }

  private *headerAndFooter(segment: Segment): Generator<ScrubStep> {
    yield this.step(segment, () => this.checkHeader(segment));
    yield this.step(segment, (pace) => this.checkFooter(segment).then(() => pace(2 * PAGE_BYTES)));
  }

  private checkpoint(segment: Segment): ScrubStep {
    return this.step(segment, (pace) => this.log.checkpoints.scrub(segment, pace));
  }

  private step(segment: Segment, run: ScrubStep): ScrubStep {
    return async (pace) => {
      if (this.isCurrent(segment)) await run(pace);
    };
  }

  private isCurrent(segment: Segment): boolean {
    return !segment.isRetired && !this.log.repairs.isClosed;
  }

  private async checkHeader(segment: Segment): Promise<void> {
    const { disk, repair } = this.log.settings;
    const { directory, group, header } = segment;
    if (isStoredAs(await unlessCorrupt(readHeader(disk, directory, group, header.sequence)), header)) return;
    await this.log.removals.runWrite(async () => {
      if (segment.isRetired) return;
      repair.observer.fileDamaged?.(headerPath(directory), 'it is corrupt, missing or outdated');
      await writeHeader(disk, directory, header);
      repair.observer.fileRepaired?.(headerPath(directory));
    });
  }

  /** Footers are not kept in memory, so a corrupt footer is repaired by rebuilding the segment from its records. */
  private checkFooter(segment: Segment): Promise<void> {
    return this.log.withRepair(async () => {
      if (!segment.isSealed || !this.isCurrent(segment)) return;
      const footer = await unlessCorrupt(readFooter(this.log.settings.disk, segment.directory));
      if (!this.isCurrent(segment) || isSamePosition(segment.tail, footer?.tail)) return;
      const problem = `${footerPath(segment.directory)} is corrupt, missing or outdated`;
      throw new CorruptSegmentError(segment, `group ${segment.group}: ${problem}`);
    });
  }

  /** LevelDB would serve a read from memory, so the files are checked directly. */
  private async checkOpen(segment: Segment, pace: Pace): Promise<void> {
    await this.checkDatabase(segment);
    await pace(segment.bytes);
  }

  /**
   * Opening a database verifies its files. A database that is already open may have cached or mapped them before they
   * became corrupt.
   */
  private async checkSealed(segment: Segment, pace: Pace): Promise<void> {
    if (segment.database.isOpen && this.log.settings.disk.checkDatabase !== undefined)
      await this.checkOpen(segment, pace);
    if (!this.isCurrent(segment)) return;
    await segment.database.dropCaches();
    await this.checkRecords(segment, segment.tail.index, pace);
  }

  private async checkRecords(segment: Segment, through: number, pace: Pace): Promise<void> {
    for (let next = logIndex(segment.before.index + 1); ;) {
      const records = await this.log.withRepair(async () => {
        const last = logIndex(Math.min(through, segment.tail.index));
        return !this.isCurrent(segment) || next > last ? [] : await segment.read(next, last, LIMITS.scrubReadBytes);
      });
      if (records.length === 0) return;
      await this.audit?.add(records);
      next = logIndex(next + records.length);
      await pace(records.reduce((sum, record) => sum + record.bytes.byteLength, 0));
    }
  }

  private async checkDatabase(segment: Segment): Promise<void> {
    const fault = await this.confirmedFault(segment);
    if (fault === undefined || !this.isCurrent(segment)) return;
    const { group, directory, database } = segment;
    const corruption = new CorruptSegmentError(segment, `group ${group}: ${fault.problem}`);
    if (fault.isInTable) await database.close();
    // A repair must seal the segment, which is impossible if it is empty. The replica is quarantined later if a write
    // cannot open the segment.
    if (segment.tail.index === segment.before.index)
      this.log.settings.repair.observer.damaged(group, directory, corruption);
    else await this.log.repairs.repairNow(corruption);
  }

  private async confirmedFault({ database }: Segment): Promise<DatabaseFault | undefined> {
    const { disk } = this.log.settings;
    const first = await disk.checkDatabase?.(database.path, database.required);
    const second = first && (await disk.checkDatabase?.(database.path, database.required));
    return second?.problem === first?.problem ? second : undefined;
  }
}
