import { LIMITS } from '../../../base/index.js';
import type { LinkReader } from '../../added-tags/link-reader.js';
import type { Span } from '../keys/posting.js';
import type { IndexTree } from '../tree/index-tree.js';
import { BuildProgress } from './build-progress.js';
import type { EventIndexOptions, IndexedLog } from './index-options.js';
import type { IndexPause } from './index-pause.js';
import type { AwaitedIndex } from './index-waits.js';
import type { RebuildStatus } from './rebuild-status.js';

const PROGRESS_MS = 10_000;

interface LaggingIndex {
  readonly tree: IndexTree | undefined;
  readonly links: LinkReader;
  readonly pause: IndexPause;
  readonly rebuild: RebuildStatus;
  readonly isOpen: boolean;
  readonly hasFailed: boolean;
  readonly isStalled: boolean;
}

/** Measures how far an index is behind its log, and decides when catching up counts as a build. */
export class IndexLag implements AwaitedIndex {
  private readonly options: EventIndexOptions;
  private readonly log: IndexedLog;
  private readonly index: LaggingIndex;
  private build: BuildProgress | undefined;
  private reportedMs = 0;

  constructor(options: EventIndexOptions, index: LaggingIndex) {
    this.options = options;
    this.log = options.log;
    this.index = index;
  }

  /** The number of applied events and links that the index does not cover yet, or 0 if it is idle and closed. */
  get lagEvents(): number {
    if (this.index.tree === undefined && this.build === undefined && !this.index.hasFailed) return 0;
    const { index, nextCounter } = this.index.tree?.tail ?? this.log.begin;
    return this.eventsFrom(Math.max(this.log.begin.nextCounter, nextCounter)) + this.index.links.countAfter(index);
  }

  /** The last record up to which queries can use the index. */
  private get indexedThrough(): number {
    return (this.index.tree?.tail ?? this.log.begin).index;
  }

  private eventsFrom(first: number): number {
    const { ancestry, nextCounter } = this.log.state.machine;
    return ancestry.count(first, nextCounter - 1);
  }

  /** Whether the index needs more than a few seconds to catch up. */
  get isFarBehind(): boolean {
    return this.isBuilding || this.lagsBy(1);
  }

  /** Whether the lag exceeds this share of the limits at which a replica lacks its index. */
  lagsBy(share: number): boolean {
    const { lagEvents, log } = this;
    if (lagEvents === 0) return false;
    const records = Math.min(lagEvents, log.state.appliedIndex - this.indexedThrough);
    const bytes = (lagEvents * log.storedBytes) / this.eventsFrom(log.begin.nextCounter);
    const { indexWaitEvents, indexWaitRecords, indexWaitBytes } = LIMITS;
    return Math.max(lagEvents / indexWaitEvents, records / indexWaitRecords, bytes / indexWaitBytes) > share;
  }

  /** Whether this replica lacks its index, and leaves leadership and indexed reads to others. */
  get isBuilding(): boolean {
    return this.build !== undefined;
  }

  /** Whether the whole index or one of its files is being built. */
  get isIncomplete(): boolean {
    return this.isBuilding || this.index.rebuild.isRepairing;
  }

  /** Describes the build for errors, logs and health checks. */
  get progress(): string {
    const { build, lagEvents } = this;
    const { failure } = this.index.pause;
    if (build === undefined && this.index.rebuild.isRepairing) return this.index.rebuild.progress;
    return build?.describe(lagEvents, this.options.clock.nowMs(), failure) ?? `${lagEvents} events left`;
  }

  buildTimes(through: number): { ageMs: number; leftMs: number | undefined } | undefined {
    const { build, indexedThrough, log } = this;
    const nowMs = this.options.clock.nowMs();
    const share = (through - indexedThrough) / Math.max(1, log.state.appliedIndex - indexedThrough);
    return build && { ageMs: nowMs - build.startedMs, leftMs: build.durationMs(share * this.lagEvents, nowMs) };
  }

  /** Whether these records are so few that every request may scan them. */
  isShort({ from, to }: Span): boolean {
    const { storedBytes, commitIndex, begin } = this.log;
    const bytes = ((to - from) * storedBytes) / Math.max(1, commitIndex - begin.index);
    return to - from < LIMITS.indexScanRecords && bytes < LIMITS.indexScanBytes;
  }

  mustWait(through: number): boolean {
    return !this.isShort({ from: this.indexedThrough + 1, to: through }) && !this.index.isStalled;
  }

  updateCandidacy(): void {
    this.log.avoidLeading(this.isIncomplete);
  }

  startBuild(): void {
    if (this.build !== undefined) return;
    this.build = new BuildProgress(this.options.clock.nowMs());
    this.updateCandidacy();
    this.reportProgress();
  }

  restartBuild(): void {
    this.build &&= new BuildProgress(this.options.clock.nowMs());
  }

  countIndexed(events: number): void {
    this.build?.add(events);
  }

  /** Starts, reports or ends a build. Returns true if it has just ended. */
  trackBuild(): boolean {
    const { log, clock, observer } = this.options;
    if (this.build === undefined) {
      // If writes outrun the leader's index, they would outrun its successor's too. It throttles them instead.
      if ((log.leader !== log.self || this.index.isStalled) && this.isFarBehind) this.startBuild();
    } else if (this.isNearlyCurrent) {
      this.build = undefined;
      this.updateCandidacy();
      observer?.building(0);
      return true;
    } else if (clock.nowMs() - this.reportedMs >= PROGRESS_MS) this.reportProgress();
    return false;
  }

  /** The margin below {@link isFarBehind} keeps leadership from moving back and forth. Links are slow. */
  private get isNearlyCurrent(): boolean {
    return this.index.isOpen && !this.lagsBy(1 / 16) && this.index.links.lastIndex <= this.indexedThrough;
  }

  private reportProgress(): void {
    this.reportedMs = this.options.clock.nowMs();
    this.options.observer?.building(Math.max(1, this.lagEvents), this.progress);
  }
}
