import { runSliced, type Waiter } from '../../async/index.js';
import { FlotillaError, finish, LIMITS, type LogIndex, logIndex, type Work } from '../../base/index.js';
import type { Ancestry, LinkDirectory } from '../../machine/stream/index.js';
import type { Clock, CurrentRedaction, GroupLog, Timer } from '../../raft-group/index.js';
import { isSamePosition, type LogRecord, type LogTail, plainSizeOf } from '../../wire/index.js';
import type { CountedLog } from '../added-tags/events-at.js';
import { LinkReader } from '../added-tags/link-reader.js';
import { type BudgetUser, type IndexBudget, tableBytesOf } from './budget.js';
import { BuildProgress } from './build-progress.js';
import { IndexFault, type IndexFolder, type IndexReader, type Purge } from './folder.js';
import { findIndexFault } from './index-check.js';
import { IndexTree, type Rewrite } from './index-tree.js';
import { IndexView } from './index-view.js';
import { forwardTargetOf, IndexNotReady, IndexWaits, type Leadership } from './index-waits.js';
import { type LinkedEvents, readLinked } from './link-keys.js';
import { plainBytesOf } from './merge-policy.js';
import type { IndexFormat, Span } from './posting.js';
import { Rebuilder } from './rebuild.js';
import { type RebuildObserver, RebuildStatus } from './rebuild-status.js';
import type { Run } from './run.js';

/** The parts of a stream's Raft group that its index uses. */
export interface IndexedLog extends CountedLog, Leadership {
  /** @internal See `RaftGroup.avoidLeading`. */
  avoidLeading(avoids: boolean): void;
  readonly incarnation: string;
  readonly storedBytes: number;
  /** The erased events that the index may still hold. */
  readonly redaction: () => CurrentRedaction;
  /** @internal See `RaftGroup.readCached`. */
  readCached(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | undefined;
  readonly state: {
    readonly appliedIndex: LogIndex;
    readonly appliedBytes: number;
    readonly machine: {
      readonly nextCounter: number;
      /** @internal */
      readonly links?: LinkDirectory | undefined;
      /** @internal */
      readonly ancestry: Ancestry;
    };
  };
}

export interface IndexObserver extends RebuildObserver {
  /** Called periodically during a build, and with 0 when it has caught up. */
  building(remainingEvents: number, progress?: string): void;
  /** Called when the index is corrupt and will be rebuilt. */
  discarded(reason: string): void;
}

export interface EventIndexOptions {
  readonly log: IndexedLog;
  readonly stored: Pick<GroupLog, 'read'> & { readonly indexFolder: IndexFolder };
  readonly budget: IndexBudget;
  readonly clock: Clock;
  readonly observer: IndexObserver | undefined;
  readonly onFatal: (error: unknown) => void;
  /**
   * Returns the log index of the last erasure whose purge has finished, as stored with the log. Runs from before that
   * purge are deleted. Default: 0.
   */
  readonly purgedThrough?: () => number;
  /** Returns the newest format that the cluster is known to allow. */
  readonly format: () => IndexFormat;
}

/** At most one task of each kind runs at a time. */
type Task = 'update' | 'flush' | 'compact' | 'consolidate' | 'purge' | 'rebuild' | 'discard';

/**
 * Keeps the index of a stream up to date. The index holds only applied records, which no leader can replace. Records
 * are added in batches in the background, and before a query that needs them. An idle index is closed.
 */
export class EventIndex implements BudgetUser {
  readonly log: IndexedLog;
  /** @internal */
  readonly links: LinkReader;
  private readonly options: EventIndexOptions;
  private tree: IndexTree | undefined;
  private readonly tasks = new Map<Task, Promise<void>>();
  /** The abort controller for the merge that each task is running. */
  private readonly merging = new Map<Task, AbortController>();
  private timer: Timer | undefined;
  /** A log smaller than this is cheaper to reindex than to store an index for. */
  private readonly smallBytes: number;
  /** The size of the records that are applied but not yet indexed. */
  private debtBytes: number;
  private readonly seen: { appliedBytes: number; beginIndex: number };
  private readonly due = { flush: false, compact: false };
  /**
   * The size of the records indexed since the last tick, or of their postings if that is larger, and the number of
   * consecutive ticks in which few bytes were indexed.
   */
  private readonly pace = { bytes: 0, quietTicks: 0 };
  /** The log index of the last erasure whose purge has started. */
  private purgingThrough = 0;
  private rebuilds = 0;
  private discards = 0;
  private usedMs = 0;
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private pauseReason = '';
  /** Why the last attempt to update the index failed. Unlike a pause, it lasts until an attempt succeeds. */
  private failure: string | undefined;
  private build: BuildProgress | undefined;
  /** The last record that the stored runs should cover. Any lag after it is due to recent writes, not to lost files. */
  private expectedThrough: number;
  private readonly waits: IndexWaits;
  private readonly rebuild: RebuildStatus;
  /** Whether the index is closed, and has runs to convert once the cluster allows it. */
  private awaitsFormat = false;
  private reportedMs = 0;
  private isStopped = false;

  constructor(options: EventIndexOptions) {
    const { log, stored } = options;
    this.options = options;
    this.log = log;
    this.links = new LinkReader(log);
    this.waits = new IndexWaits(this, log, options.clock);
    this.rebuild = new RebuildStatus(log, options.clock, options.observer, () => this.hasFailed);
    this.smallBytes = Math.min(LIMITS.indexSmallBytes, stored.indexFolder.segmentBytes / 4);
    this.debtBytes = Math.min(log.storedBytes, this.smallBytes);
    this.expectedThrough = log.storedBytes < this.smallBytes ? 0 : Number.POSITIVE_INFINITY;
    this.seen = { appliedBytes: log.state.appliedBytes, beginIndex: log.begin.index };
    stored.indexFolder.onScrub((files) => this.scrub(files));
  }

  get isOpen(): boolean {
    return this.tree !== undefined;
  }

  /** Whether the index is current enough that queries scan little or none of the log. */
  get isUsable(): boolean {
    return !this.isPaused && !this.tasks.has('discard') && !this.isFarBehind;
  }

  /** The number of applied events and links that the index does not cover yet, or 0 if it is idle and closed. */
  get lagEvents(): number {
    if (this.tree === undefined && this.build === undefined && !this.hasFailed) return 0;
    const { index, nextCounter } = this.tree?.tail ?? this.log.begin;
    return this.eventsFrom(Math.max(this.log.begin.nextCounter, nextCounter)) + this.links.countAfter(index);
  }

  /** The last record up to which queries can use the index. */
  private get indexedThrough(): number {
    return (this.tree?.tail ?? this.log.begin).index;
  }

  private eventsFrom(first: number): number {
    const { ancestry, nextCounter } = this.log.state.machine;
    return ancestry.count(first, nextCounter - 1);
  }

  /** Whether the index needs more than a few seconds to catch up. */
  get isFarBehind(): boolean {
    return this.isBuilding || this.lagsBy(1);
  }

  private lagsBy(share: number): boolean {
    const { lagEvents, log } = this;
    if (lagEvents === 0) return false;
    const records = Math.min(lagEvents, log.state.appliedIndex - this.indexedThrough);
    const bytes = (lagEvents * log.storedBytes) / this.eventsFrom(log.begin.nextCounter);
    const { indexWaitEvents, indexWaitRecords, indexWaitBytes } = LIMITS;
    return Math.max(lagEvents / indexWaitEvents, records / indexWaitRecords, bytes / indexWaitBytes) > share;
  }

  /** @internal Whether this replica lacks its index, and leaves leadership and indexed reads to others. */
  get isBuilding(): boolean {
    return this.build !== undefined;
  }

  /** @internal Whether the whole index or one of its files is being built. */
  get isIncomplete(): boolean {
    return this.isBuilding || this.rebuild.isRepairing;
  }

  /** @internal */
  get hasFailed(): boolean {
    return this.failure !== undefined;
  }

  /** @internal Describes the build for errors, logs and health checks. */
  get progress(): string {
    const { build, lagEvents, failure } = this;
    if (build === undefined && this.rebuild.isRepairing) return this.rebuild.progress;
    return build?.describe(lagEvents, this.options.clock.nowMs(), failure) ?? `${lagEvents} events left`;
  }

  /** @internal */
  buildTimes(through: number): { ageMs: number; leftMs: number | undefined } | undefined {
    const { build, indexedThrough, log } = this;
    const nowMs = this.options.clock.nowMs();
    const share = (through - indexedThrough) / Math.max(1, log.state.appliedIndex - indexedThrough);
    return build && { ageMs: nowMs - build.startedMs, leftMs: build.durationMs(share * this.lagEvents, nowMs) };
  }

  /** @internal Whether these records are so few that every request may scan them. */
  isShort({ from, to }: Span): boolean {
    const { storedBytes, commitIndex, begin } = this.log;
    const bytes = ((to - from) * storedBytes) / Math.max(1, commitIndex - begin.index);
    return to - from < LIMITS.indexScanRecords && bytes < LIMITS.indexScanBytes;
  }

  /** @internal */
  mustWait(through: number): boolean {
    return !this.isShort({ from: this.indexedThrough + 1, to: through }) && !this.isStalled;
  }

  /** Whether waiting is pointless, so that queries must scan the log. */
  private get isStalled(): boolean {
    return this.isStopped || this.hasFailed || this.options.budget.isStuck;
  }

  /** Whether writes outpace the index, so that new writes must {@link throttle}. */
  get isOverloaded(): boolean {
    const awaitsMerges = (this.tree?.runs.length ?? 0) > LIMITS.indexRuns && this.tasks.has('compact');
    // Many small events take longer to index than their size suggests.
    const isOutrun = this.debtBytes > LIMITS.indexSmallBytes && !this.isBuilding && this.lagsBy(1);
    return (awaitsMerges || isOutrun || this.debtBytes > LIMITS.indexDebtBytes) && !this.isPaused;
  }

  /** Delays one write. The delay is limited, so a stuck index cannot block writes. */
  async throttle(arrivedMs: number): Promise<void> {
    while (this.isOverloaded && this.options.clock.nowMs() - arrivedMs < LIMITS.indexThrottleMs)
      await new Promise<void>((resolve) => this.options.clock.after(THROTTLE_STEP_MS, resolve));
  }

  /** Call after records were applied or removed. */
  onTurn(): void {
    const { seen, log } = this;
    this.debtBytes += log.state.appliedBytes - seen.appliedBytes;
    seen.appliedBytes = log.state.appliedBytes;
    if (this.debtBytes < this.smallBytes && seen.beginIndex === log.begin.index) return;
    this.due.compact ||= seen.beginIndex !== log.begin.index;
    seen.beginIndex = log.begin.index;
    if (this.isPaused) return;
    // Wait a moment, so that the acknowledgements of these records are sent first.
    this.timer ??= this.options.clock.after(1, () => {
      this.timer = undefined;
      this.startDueTasks();
    });
  }

  /**
   * Waits for a build, before a request has any effect or response. Returns undefined if there is none. Rejects with
   * {@link IndexNotReady} if the leader should serve the request, or if the wait would be long.
   * @internal
   */
  admit(waiter: Waiter, through: number = this.log.state.appliedIndex): Promise<void> | undefined {
    const target = Math.min(through, this.log.state.appliedIndex);
    // During a repair, the request might reach the corrupt file only after its first response.
    const forwardTo = this.isIncomplete ? forwardTargetOf(this.log, waiter) : undefined;
    if (forwardTo !== undefined) return Promise.reject(new IndexNotReady(this.progress, { forwardTo }));
    const wait = (): Promise<void> | undefined => (this.isBuilding ? this.waits.until(target, waiter) : undefined);
    return !this.isOpen && this.canUpdate ? this.update().then(wait) : wait();
  }

  /**
   * Runs a lookup that has no reader's budget. If it may have to scan a long log, only a few run at once.
   * @internal
   */
  limitScans<Result>(lookUp: () => Promise<Result>): Promise<Result> {
    const { budget } = this.options;
    if (!(this.isBuilding && this.isStalled) && !this.rebuild.isStalled) return lookUp();
    if (budget.fallbackScans >= LIMITS.indexFallbackScans) return Promise.reject(new IndexNotReady(this.progress));
    budget.fallbackScans++;
    return lookUp().finally(() => budget.fallbackScans--);
  }

  /** @internal Like {@link query}, but never waits for a build. Use it if the log can answer cheaply too. */
  queryAvailable<Result>(
    through: number,
    run: (view: IndexView) => Result | Promise<Result>,
  ): Promise<Result | undefined> {
    return this.query(through, run, NO_WAIT);
  }

  /**
   * Runs a query once the applied records up to `through` are indexed. It runs earlier if few are missing or the index
   * cannot be written, so the caller must scan the log after `view.tail`, or the whole log if the result is undefined.
   * The query may run more than once. If `waiter` is a request, this can reject like {@link admit}.
   */
  async query<Result>(
    through: number,
    run: (view: IndexView) => Result | Promise<Result>,
    waiter: Waiter = BACKGROUND,
  ): Promise<Result | undefined> {
    const target = Math.min(through, this.log.state.appliedIndex);
    for (;;) {
      this.usedMs = this.options.clock.nowMs();
      if (this.tree !== undefined && this.tree.tail.index < target) this.catchUp(this.tree);
      while ((this.tree?.tail.index ?? -1) < target && !this.isFarBehind && this.canUpdate) await this.update();
      if (waiter !== NO_WAIT && this.mustWait(target)) {
        this.startDueTasks();
        await this.waits.until(target, waiter);
        continue;
      }
      const { tree } = this;
      if (tree === undefined) return undefined;
      // Get the redaction before reading, because a purge can finish while unpurged runs are being read.
      const redaction = this.log.redaction();
      if (redaction instanceof Promise) {
        await redaction;
        continue;
      }
      const { version } = tree;
      try {
        const result = run(new IndexView(tree, this.log.begin, redaction));
        return result instanceof Promise ? await result : result;
      } catch (error) {
        if (error instanceof FlotillaError) throw error;
        if (tree !== this.tree || version !== tree.version) continue;
        if (!(error instanceof IndexFault)) throw error;
        if (error.kind === 'corrupt') this.fail(error);
        if (waiter === NO_WAIT) return undefined;
        if (error.kind === 'corrupt' && this.rebuild.mustWait()) await this.rebuild.repaired(waiter);
        else if (!this.mustWait(target)) return undefined;
      }
    }
  }

  /** Starts to open and update a closed index, so that a query that is expected soon need not wait. */
  warmUp(): void {
    if (!this.isOpen && this.canUpdate) void this.update();
  }

  /**
   * Runs a synchronous query on the records that are already indexed. Returns undefined if the index is closed or a
   * read fails. The caller must then use {@link query}, which also repairs the index. This method cannot wait for
   * erasures to load, so it offers only the queries that reveal no event.
   */
  peek<Result>(run: (view: Pick<IndexView, 'tail' | 'isAbsent'>) => Result): Result | undefined {
    this.usedMs = this.options.clock.nowMs();
    try {
      return this.tree && run(new IndexView(this.tree, this.log.begin, undefined));
    } catch (error) {
      if (error instanceof IndexFault) return undefined;
      throw error;
    }
  }

  /**
   * Removes every trace of erased events, by rewriting the files that hold them. Queries continue meanwhile. Reads of
   * the log must no longer return the erased data. After a crash or a rejection with NOT_READY, call it again.
   */
  async purge(purge: Purge): Promise<void> {
    // A running update may have read its records before they were purged.
    await this.tasks.get('update');
    await this.tasks.get('purge');
    this.purgingThrough = Math.max(this.purgingThrough, purge.through);
    await this.tasks.get('rebuild');
    for (let isDone = false; !isDone; ) {
      if (this.isPaused) throw purgeDelayed(this.isStopped ? 'the replica has stopped' : this.pauseReason);
      if (this.rebuild.isRepairing) throw purgeDelayed(this.rebuild.progress);
      this.usedMs = this.options.clock.nowMs();
      const { tree, tasks } = this;
      if (tree === undefined) await (tasks.get('discard') ?? this.update());
      else if (await tree.areTablesPurged(purge)) isDone = await this.purgeRuns(tree, purge);
      else {
        if (tree.frozen === undefined) this.due.flush = true;
        this.startDueTasks();
        await (tasks.get('flush') ?? tasks.get('update'));
      }
    }
  }

  /** Returns false if the index was closed or discarded meanwhile. */
  private async purgeRuns(tree: IndexTree, purge: Purge): Promise<boolean> {
    if (tree !== this.tree) return false;
    let outcome: 'unfinished' | 'finished' | IndexFault = 'unfinished';
    // Abort a large merge, because it could take minutes and its output would have to be rewritten anyway.
    this.merging.get('consolidate')?.abort();
    await this.start('purge', async () => {
      try {
        await tree.purge(purge, this.rewriteFor('purge'), this.log);
        outcome = 'finished';
      } catch (error) {
        if (!(error instanceof IndexFault) || error.kind === 'corrupt') throw error;
        outcome = error;
      }
    });
    if (tree !== this.tree) return false;
    if (typeof outcome === 'object') throw purgeDelayed((outcome as IndexFault).message);
    return outcome !== 'unfinished';
  }

  get freeableBytes(): number {
    return this.due.flush ? 0 : (this.tree?.active.memoryBytes ?? 0);
  }

  shrink(): void {
    this.due.flush = true;
    this.startDueTasks();
  }

  tick(): void {
    if (this.awaitsFormat && this.options.format() === 2) return;
    if (!this.options.stored.indexFolder.hasSpaceFor(0)) this.stopMerges();
    const { pace } = this;
    pace.quietTicks = pace.bytes < LIMITS.indexQuietBytes ? pace.quietTicks + 1 : 0;
    pace.bytes = 0;
    this.due.compact ||= pace.quietTicks === QUIET_TICKS;
    this.startDueTasks();
    this.trackBuild();
    this.rebuild.update();
    const { tree } = this;
    if (tree === undefined || this.tasks.size > 0 || this.isPaused || this.isBehind) return;
    if (this.options.clock.nowMs() - this.usedMs < LIMITS.indexIdleMs || this.rebuild.isUnfinished) return;
    if (tree.active.logBytes >= this.smallBytes) {
      this.shrink();
      return;
    }
    this.debtBytes = tree.active.logBytes;
    this.expectedThrough = tree.active.after;
    this.close();
    this.awaitsFormat = tree.format === 2 && tree.runs.length > 0;
    if (this.awaitsFormat) this.options.budget.use(this, 0);
    else this.options.budget.leave(this);
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.waits.check();
    this.close();
    this.options.budget.leave(this);
  }

  /** Verifies the files without opening the index, and starts a rebuild if they are corrupt. */
  private async scrub(files: IndexReader): Promise<string | undefined> {
    const { log, discards } = this;
    if (this.isStopped || this.tasks.has('discard')) return undefined;
    const fault = await findIndexFault(files, {
      removedThrough: () => log.begin.index,
      used: () => this.tree?.fileNames,
    });
    // Ignore the fault if the index was discarded during the check, because a rebuild reuses the file names.
    if (fault === undefined || this.isStopped || discards !== this.discards) return undefined;
    if (!this.isOpen && this.canUpdate) await this.update();
    // Opening the index may have discarded it, or deleted the file as unused.
    const isUsed = fault.file === undefined || this.tree?.fileNames.includes(fault.file) !== false;
    if (discards === this.discards && isUsed) this.fail(fault);
    return fault.message;
  }

  private get isPaused(): boolean {
    return this.isStopped || this.options.clock.nowMs() < this.pausedUntilMs;
  }

  /** Whether writes are light, which leaves CPU time for thorough merges and for compression. */
  private get isQuiet(): boolean {
    return this.pace.quietTicks >= QUIET_TICKS && this.pace.bytes < LIMITS.indexQuietBytes;
  }

  private get isBehind(): boolean {
    return (this.tree?.tail.index ?? -1) < this.log.state.appliedIndex;
  }

  private get canUpdate(): boolean {
    if (this.isPaused || this.tasks.has('discard')) return false;
    return this.tree === undefined || !(this.options.budget.isExhausted || this.isFull(this.tree));
  }

  /**
   * Whether the active memory table must be flushed. The limit on log bytes caps the reindexing work after a restart.
   */
  private isFull({ active }: IndexTree): boolean {
    return Math.max(active.memoryBytes, active.logBytes) >= this.tableBytes;
  }

  private get tableBytes(): number {
    return tableBytesOf(this.options.stored.indexFolder);
  }

  /** Replaces a table that was started before the cluster allowed format 3. A small one is cheapest to index again. */
  private upgradeTable(): void {
    const { tree } = this;
    if (tree === undefined || tree.active.format === tree.format) return;
    if (tree.active.logBytes >= this.smallBytes) this.due.flush = true;
    else if (this.tasks.size === 0) this.close();
  }

  /**
   * Whether the log is small and the oldest run mostly holds expired events, as happens after retention has rewritten
   * the log. Reindexing is then the cheapest way to free the space.
   */
  private isMostlyExpired(tree: IndexTree): boolean {
    const { begin, storedBytes } = this.log;
    if (storedBytes > LIMITS.rewrittenBytes) return false;
    return tree.bytesSpanning(begin.index) > LIMITS.reclaimedBytesMin + 2 * storedBytes;
  }

  /** Starts the tasks that are due. */
  private startDueTasks(): void {
    this.upgradeTable();
    const { tree, tasks, due, log } = this;
    const { budget } = this.options;
    if (this.isPaused || tasks.has('discard')) return;
    if (tree !== undefined && (tree.tail.index < log.begin.index || this.isMostlyExpired(tree))) {
      // A snapshot or retention has overtaken the index.
      this.discard();
      return;
    }
    if (tree !== undefined && !tree.frozen && !tasks.has('update') && (due.flush || this.isFull(tree))) {
      due.flush = false;
      if (tree.tail.index > tree.active.after) tree.freeze();
    }
    if (tree?.frozen !== undefined) void this.start('flush', () => budget.flushes.run(() => tree.flush(this.isQuiet)));
    if (tree !== undefined && due.compact) void this.start('compact', () => this.compact(tree));
    if (this.isBehind && this.canUpdate) void this.update();
    this.startRebuild();
  }

  /** A conversion waits for a build, because requests wait for that too. */
  private startRebuild(): void {
    const { rebuild } = this;
    if (rebuild.isDue && (rebuild.isRepairing || !this.isBuilding))
      void this.start('rebuild', () => rebuild.step(this.rewriteFor('rebuild')));
  }

  /** Starts a task, or joins the one that is running. Never rejects. */
  private start(task: Task, run: () => Promise<void>): Promise<void> {
    const end = (): void => {
      this.tasks.delete(task);
      this.merging.delete(task);
      if (this.isStopped) return;
      if (task === 'update' || task === 'flush') this.trackBuild();
      if (task === 'flush' || task === 'purge' || task === 'rebuild') this.due.compact = true;
      if (task === 'rebuild' || task === 'discard') this.updateCandidacy();
      this.onChanged();
    };
    const running =
      this.tasks.get(task) ??
      run()
        .catch((error: unknown) => this.fail(error))
        .then(end);
    this.tasks.set(task, running);
    return running;
  }

  private onChanged(): void {
    this.options.budget.use(this, this.tree?.tableBytes ?? 0);
    this.options.budget.relieve();
    this.waits.check();
    this.startDueTasks();
  }

  /**
   * Adds the missing records at once if they are few, small and cached, as they are for a load between two commands. A
   * task would cost more than the indexing.
   */
  private catchUp(tree: IndexTree): void {
    if (this.tasks.has('update') || !this.canUpdate) return;
    const { log } = this;
    const records = log.readCached(logIndex(tree.tail.index + 1), log.state.appliedIndex, CATCH_UP_BYTES);
    if (records === undefined || this.links.lastIndex > tree.tail.index) return;
    try {
      finish(this.adding(tree, records));
      if (!this.isBehind) this.debtBytes = 0;
    } catch (error) {
      this.fail(error);
    }
    this.onChanged();
  }

  /** Opens the index, or adds the next records to it. */
  private update(): Promise<void> {
    const { tree } = this;
    const { budget, clock } = this.options;
    this.usedMs = clock.nowMs();
    return this.start('update', () => budget.updates.run(() => (tree === undefined ? this.open() : this.extend(tree))));
  }

  private async open(): Promise<void> {
    const { log, stored, budget, clock } = this.options;
    this.awaitsFormat = false;
    // After a restart, a run may cover records that this node does not yet know to be committed.
    const contains = async (tail: LogTail): Promise<boolean> =>
      isSamePosition(tail, (await stored.read(tail.index, tail.index, 1))[0]);
    const { incarnation, begin } = log;
    const purgedThrough = this.options.purgedThrough ?? (() => 0);
    const logPurgedThrough = (): number => {
      // Reads hide the events of every loaded erasure, so the records that are indexed from now on need no purge.
      const hidden = log.redaction();
      return Math.max(purgedThrough(), this.purgingThrough, hidden instanceof Promise ? 0 : (hidden?.through ?? 0));
    };
    const descendsFrom = (other: string): boolean => log.state.machine.ancestry.descendsFrom(other);
    const tree = await IndexTree.load(
      { folder: stored.indexFolder, budget, incarnation, logPurgedThrough, format: this.options.format },
      { begin, contains, descendsFrom, purgedThrough: purgedThrough() },
    );
    if (this.isStopped) return;
    this.tree = tree;
    if (tree.corruption !== undefined) this.options.observer?.discarded(tree.corruption);
    const isBusy = (): boolean => clock.nowMs() - this.usedMs < LIMITS.indexTickMs;
    const shared = { folder: stored.indexFolder, budget, logPurgedThrough };
    this.rebuild.rebuilder = new Rebuilder(tree, { ...shared, log, clock, tableBytes: this.tableBytes, isBusy });
    this.due.compact = true;
    if (!this.isBehind) this.debtBytes = 0;
    this.failure = undefined;
    if (tree.tail.index < this.expectedThrough && this.isFarBehind) this.startBuild();
    this.expectedThrough = 0;
  }

  private async extend(tree: IndexTree): Promise<void> {
    const { log, budget } = this.options;
    if (budget.slices.isDue) await budget.slices.next();
    const records = await log.read(logIndex(tree.tail.index + 1), log.state.appliedIndex, 4 * this.smallBytes);
    const linkAt = records.findIndex(({ kind }) => kind === 'tag-links');
    // A link record needs further reads, so it is added alone.
    const link = linkAt === 0 ? records[0] : undefined;
    const linked = link && (await readLinked(log, link, budget.slices));
    await runSliced(budget.slices, this.adding(tree, linkAt === -1 ? records : records.slice(0, linkAt || 1), linked));
    if (tree.frozen === undefined) this.failure = undefined;
    if (!this.isBehind) this.debtBytes = 0;
  }

  private *adding({ active }: IndexTree, records: readonly LogRecord[], linked?: readonly LinkedEvents[]): Work<void> {
    for (const record of records) {
      const tableBytes = active.memoryBytes;
      yield* active.adding(record, linked);
      this.build?.add(record.kind === 'events' ? record.eventCount : 0);
      const bytes = plainSizeOf(record);
      this.debtBytes = Math.max(0, this.debtBytes - bytes);
      // An event with tags is copied several times, so it causes more merging than its size in the log suggests.
      this.pace.bytes += Math.max(bytes, active.memoryBytes - tableBytes);
      if (active.memoryBytes >= LIMITS.indexTableBytes) return;
    }
  }

  /**
   * Merges runs until no merge is due. A large merge becomes a separate task, so that small merges can continue
   * meanwhile.
   */
  private async compact(tree: IndexTree): Promise<void> {
    const { tasks, log } = this;
    this.due.compact = false;
    await tree.expire(log.begin.index);
    const isLarge = (inputs: readonly Run[]): boolean => plainBytesOf(inputs) > LIMITS.indexLargeMergeBytes;
    const isAllowed = (inputs: readonly Run[]): boolean =>
      this.options.stored.indexFolder.hasSpaceFor(plainBytesOf(inputs)) &&
      !(isLarge(inputs) && (tasks.has('consolidate') || tasks.has('purge')));
    while (tree === this.tree) {
      const inputs = tree.planMerge({
        removedThrough: log.begin.index,
        isQuiet: this.isQuiet,
        isBuilding: this.isBuilding,
        isAllowed,
      });
      if (inputs.length === 0) return;
      if (isLarge(inputs)) void this.start('consolidate', () => this.consolidate(tree, inputs));
      else if (!(await this.merge('compact', tree, inputs))) return;
    }
  }

  private async consolidate(tree: IndexTree, inputs: readonly Run[]): Promise<void> {
    if (await this.merge('consolidate', tree, inputs)) this.due.compact = true;
  }

  /** Returns whether it succeeded. A failed merge does not pause indexing; the next flush starts another attempt. */
  private async merge(task: Task, tree: IndexTree, inputs: readonly Run[]): Promise<boolean> {
    const rewrite = this.rewriteFor(task);
    try {
      await tree.merge(inputs, rewrite);
      return true;
    } catch (error) {
      if (!(error instanceof IndexFault) || error.kind === 'corrupt') throw error;
      if (!rewrite.signal.aborted) this.options.observer?.paused(error.message);
      return false;
    }
  }

  private rewriteFor(task: Task): Rewrite {
    const { merges, rewrites } = this.options.budget;
    const controller = new AbortController();
    this.merging.set(task, controller);
    return {
      removedThrough: this.log.begin.index,
      queue: task === 'compact' ? merges : rewrites,
      signal: controller.signal,
    };
  }

  private stopMerges(): void {
    for (const controller of this.merging.values()) controller.abort();
  }

  private fail(error: unknown): void {
    const { clock, observer, onFatal } = this.options;
    if (this.isStopped || this.tasks.has('discard')) return;
    const wasRepairing = this.rebuild.isRepairing;
    if (error instanceof IndexFault && error.kind === 'corrupt' && this.rebuild.accepts(error)) {
      // Queries wait for the repair, so it must not wait for a conversion or a large merge.
      if (!wasRepairing) for (const task of ['rebuild', 'consolidate'] as const) this.merging.get(task)?.abort();
      this.updateCandidacy();
      this.startDueTasks();
    } else if (error instanceof IndexFault && error.kind === 'corrupt') {
      observer?.discarded(error.message);
      this.expectedThrough = Number.POSITIVE_INFINITY;
      this.pauseReason = error.message;
      if (this.rebuilds >= REBUILDS_AWAITED) this.failure = error.message;
      // Pause longer after each rebuild, because a failing disk may corrupt every one of them.
      this.pausedUntilMs = clock.nowMs() + Math.min(REBUILD_PAUSE_MS_MAX, this.rebuilds++ * LIMITS.indexRetryMs);
      this.discard();
    } else if (error instanceof FlotillaError && error.code === 'NO_LEADER') {
      // The replica is catching up with an erasure, which needs no warning.
      this.pauseReason = error.message;
      this.pausedUntilMs = clock.nowMs() + ERASURE_PAUSE_MS;
    } else if (error instanceof IndexFault || error instanceof FlotillaError) {
      const isOvertaken = error instanceof FlotillaError && error.code === 'POSITION_REMOVED';
      if (!isOvertaken) this.pause(error);
    } else {
      this.stop();
      onFatal(error);
    }
  }

  private pause({ message }: Error): void {
    const { clock, observer } = this.options;
    if (clock.nowMs() > this.pausedUntilMs + LIMITS.indexIdleMs) observer?.paused(message);
    this.pauseReason = message;
    this.failure = message;
    this.pausedUntilMs = clock.nowMs() + LIMITS.indexRetryMs;
  }

  /** Deletes the index, which is then rebuilt from the log. */
  private discard(): void {
    const { indexFolder } = this.options.stored;
    this.discards++;
    this.build &&= new BuildProgress(this.options.clock.nowMs());
    const running = [...this.tasks.values()];
    const remove = async (): Promise<void> => {
      await Promise.all(running);
      for (const name of await indexFolder.list()) await indexFolder.remove(name);
    };
    this.close();
    void this.start('discard', () => remove().catch((error: Error) => this.pause(error)));
  }

  private close(): void {
    this.stopMerges();
    this.tree?.close();
    this.tree = undefined;
    this.rebuild.rebuilder = undefined;
    this.rebuild.update();
    this.due.flush = false;
  }

  private updateCandidacy(): void {
    this.log.avoidLeading(this.isIncomplete);
  }

  private startBuild(): void {
    if (this.build !== undefined) return;
    this.build = new BuildProgress(this.options.clock.nowMs());
    this.updateCandidacy();
    this.reportProgress();
  }

  private trackBuild(): void {
    const { log, clock, observer } = this.options;
    if (!this.isBehind && this.tree?.frozen === undefined) this.failure = undefined;
    if (this.build === undefined) {
      // If writes outrun the leader's index, they would outrun its successor's too. It throttles them instead.
      if ((log.leader !== log.self || this.isStalled) && this.isFarBehind) this.startBuild();
    } else if (this.isNearlyCurrent) {
      this.build = undefined;
      // A restart would otherwise repeat the end of the build.
      this.due.flush = true;
      this.updateCandidacy();
      this.due.compact = true;
      observer?.building(0);
    } else if (clock.nowMs() - this.reportedMs >= PROGRESS_MS) this.reportProgress();
  }

  /** The margin below {@link isFarBehind} keeps leadership from moving back and forth. Links are slow. */
  private get isNearlyCurrent(): boolean {
    return this.isOpen && !this.lagsBy(1 / 16) && this.links.lastIndex <= this.indexedThrough;
  }

  private reportProgress(): void {
    this.reportedMs = this.options.clock.nowMs();
    this.options.observer?.building(Math.max(1, this.lagEvents), this.progress);
  }
}

function purgeDelayed(reason: string): FlotillaError {
  return new FlotillaError('NOT_READY', `cannot purge the index yet: ${reason}`);
}

const BACKGROUND: Waiter = {};
const NO_WAIT: Waiter = {};
/** After this many rebuilds, the pause before the next is so long that queries scan instead of waiting. */
const REBUILDS_AWAITED = 2;
const CATCH_UP_BYTES = 8 * 1024;
const ERASURE_PAUSE_MS = 100;
const QUIET_TICKS = 2;
const THROTTLE_STEP_MS = 5;
const PROGRESS_MS = 10_000;
const REBUILD_PAUSE_MS_MAX = 60_000;
