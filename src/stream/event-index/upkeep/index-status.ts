import { type ActorId, LIMITS } from '../../../base/index.ts';
import type { Span } from '../keys/posting.ts';
import { LinkReader } from '../links/link-reader.ts';
import type { IndexTree } from '../tree/index-tree.ts';
import { Backoff } from './backoff.ts';
import { type BuildKind, BuildProgress } from './build-progress.ts';
import type { EventIndexOptions, IndexedLog } from './index-options.ts';
import type { IndexState, Need } from './index-state.ts';
import type { IndexTasks } from './index-tasks.ts';
import type { Rebuilder } from './rebuild.ts';

const REPORT_MS = 10_000;

/** Holds the facts about an index, derives its state from them, and reports the progress of its builds. */
export class IndexStatus {
  /** Both are undefined while the index is closed. */
  tree: IndexTree | undefined;
  rebuilder: Rebuilder | undefined;
  isStopped = false;
  /** Set while files are fetched from a peer. */
  copying: { readonly peer: ActorId; readonly bytes: number; readonly totalBytes: number } | undefined;
  readonly links: LinkReader;
  /** A failed rebuild does not delay the indexing of new records, so each has its own backoff. */
  readonly indexing: Backoff;
  readonly rebuilding: Backoff;
  /** The unfinished builds. */
  readonly builds = new Map<BuildKind, BuildProgress>();
  private readonly options: EventIndexOptions;
  private readonly log: IndexedLog;
  private readonly tasks: IndexTasks;

  constructor(options: EventIndexOptions, tasks: IndexTasks) {
    this.options = options;
    this.log = options.log;
    this.tasks = tasks;
    this.links = new LinkReader(options.log);
    this.indexing = new Backoff('indexing', options);
    this.rebuilding = new Backoff('rebuilding', options);
  }

  state(need: Need): IndexState {
    const { indexing, rebuilding } = this;
    if (need === 'files' && this.rebuilder?.isRepairing === true)
      return (rebuilding.failure ?? indexing.failure) === undefined ? 'repairing' : 'failed';
    const isStalled = this.isStopped || indexing.failure !== undefined || this.options.budget.isStuck;
    if (this.builds.has('build')) return isStalled ? 'failed' : 'building';
    if (this.lagsBy(1)) return isStalled ? 'failed' : 'outrun';
    if (isStalled) return 'stalled';
    if (indexing.isActive || this.tasks.has('discard') || this.tasks.has('copy')) return 'paused';
    return this.tree === undefined ? 'closed' : 'current';
  }

  /** Whether a query for the records up to `through` has nothing left to wait for. */
  meets(need: Need, through: number): boolean {
    if (need === 'files') return this.rebuilder?.isRepairing !== true;
    return this.isShort({ from: this.indexedThrough + 1, to: through });
  }

  /** Whether these records are so few that every request may scan them. */
  isShort({ from, to }: Span): boolean {
    const { storedBytes, commitIndex, begin } = this.log;
    const bytes = ((to - from) * storedBytes) / Math.max(1, commitIndex - begin.index);
    return to - from < LIMITS.indexScanRecords && bytes < LIMITS.indexScanBytes;
  }

  /** The number of applied events and links that the index does not cover yet, or 0 if it is idle and closed. */
  get lagEvents(): number {
    if (this.tree === undefined && !this.builds.has('build') && this.indexing.failure === undefined) return 0;
    const { index, nextCounter } = this.tree?.tail ?? this.log.begin;
    return this.eventsFrom(Math.max(this.log.begin.nextCounter, nextCounter)) + this.links.countAfter(index);
  }

  /** The approximate size of those events in the log. */
  get lagBytes(): number {
    const { lagEvents, log } = this;
    return lagEvents === 0 ? 0 : (lagEvents * log.storedBytes) / this.eventsFrom(log.begin.nextCounter);
  }

  /** Describes the build or repair for errors and health checks. */
  get progress(): string {
    const isRepair = !this.builds.has('build') && !this.meets('files', 0);
    if (isRepair) return `repairing a file, ${this.describe('repair') ?? 'done'}`;
    return this.describe('build') ?? `${this.lagEvents} events left`;
  }

  /** The age of the build that a query waits for, and the time that the query still has to wait, if known. */
  buildTimes(need: Need, through: number): { ageMs: number; leftMs: number | undefined } | undefined {
    const { indexedThrough, log } = this;
    const build = this.measured(need === 'files' ? 'repair' : 'build');
    const nowMs = this.options.clock.nowMs();
    const share = (through - indexedThrough) / Math.max(1, log.state.appliedIndex - indexedThrough);
    return build && { ageMs: nowMs - build.startedMs, leftMs: build.leftMs(nowMs, need === 'files' ? 1 : share) };
  }

  /** Starts, reports or ends a build. `hasLostFiles` starts one on a leader too. Returns true if it has just ended. */
  trackBuild(hasLostFiles = false): boolean {
    const state = this.state('records');
    if (!this.builds.has('build')) {
      // If writes outrun the leader's index, they would outrun its successor's too. It throttles them instead.
      const yields = hasLostFiles || this.log.leader !== this.log.self;
      if (state === 'failed' || (state === 'outrun' && yields)) this.track('build', this.lagEvents);
      return false;
    }
    // The margin keeps leadership from moving back and forth. Links are slow.
    const hasEnded = this.tree !== undefined && !this.lagsBy(1 / 16) && this.links.lastIndex <= this.indexedThrough;
    this.track('build', hasEnded ? 0 : Math.max(1, this.lagEvents));
    return hasEnded;
  }

  /** Measures the rest of a build from here, because the rate so far predicts nothing about it. */
  restartBuild(): void {
    if (this.builds.has('build')) this.builds.set('build', new BuildProgress('build', this.options.clock.nowMs()));
  }

  /** Starts, reports or ends a repair. Closing the index abandons it. */
  trackRepair(): void {
    this.track('repair', this.rebuilder?.unrepairedEvents ?? 0);
  }

  private track(kind: BuildKind, remainingEvents: number): void {
    const { builds } = this;
    const { clock, observer } = this.options;
    const known = builds.get(kind);
    if (known === undefined && remainingEvents === 0) return;
    const build = known ?? new BuildProgress(kind, clock.nowMs());
    build.update(remainingEvents);
    if (remainingEvents > 0) builds.set(kind, build);
    else builds.delete(kind);
    if (known !== builds.get(kind)) this.log.avoidLeading(builds.size > 0);
    const isDue = remainingEvents > 0 ? clock.nowMs() - build.reportedMs >= REPORT_MS : this.tree !== undefined;
    if (!isDue) return;
    build.reportedMs = clock.nowMs();
    observer?.progress(kind, remainingEvents, this.describe(kind));
  }

  private describe(kind: BuildKind): string | undefined {
    if (kind === 'build' && this.copying !== undefined) {
      const { peer, bytes, totalBytes } = this.copying;
      const percent = Math.floor((100 * bytes) / Math.max(1, totalBytes));
      return `${percent}% done, copying ${Math.ceil(totalBytes / 2 ** 20)} MiB from actor ${peer}`;
    }
    const { failure } = kind === 'build' ? this.indexing : this.rebuilding;
    return this.measured(kind)?.describe(this.options.clock.nowMs(), failure);
  }

  private measured(kind: BuildKind): BuildProgress | undefined {
    const build = this.builds.get(kind);
    if (kind === 'build') build?.update(this.lagEvents);
    return build;
  }

  /** The last record up to which queries can use the index. */
  private get indexedThrough(): number {
    return (this.tree?.tail ?? this.log.begin).index;
  }

  private eventsFrom(first: number): number {
    const { ancestry, nextCounter } = this.log.state.machine;
    return ancestry.count(first, nextCounter - 1);
  }

  /** Whether the lag exceeds this share of the limits at which the index needs more than a few seconds to catch up. */
  private lagsBy(share: number): boolean {
    const { lagEvents, log } = this;
    if (lagEvents === 0) return false;
    const records = Math.min(lagEvents, log.state.appliedIndex - this.indexedThrough);
    const bytes = this.lagBytes;
    const { indexWaitEvents, indexWaitRecords, indexWaitBytes } = LIMITS;
    return Math.max(lagEvents / indexWaitEvents, records / indexWaitRecords, bytes / indexWaitBytes) > share;
  }
}
