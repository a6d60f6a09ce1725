import { BackgroundSlices, runSliced } from '../../../async/index.ts';
import { FlotillaError, finish, LIMITS, logIndex, type Work } from '../../../base/index.ts';
import { isSamePosition, type LogRecord, type LogTail, plainSizeOf } from '../../../codecs/index.ts';
import type { Timer } from '../../../raft-group/index.ts';
import { type IndexRequest, type IndexResponse, NOTHING_TO_COPY } from '../../base/index-transport.ts';
import { Copier } from '../copy/copier.ts';
import { offerFrom } from '../copy/offer.ts';
import { type LinkedEvents, readLinked } from '../keys/link-keys.ts';
import { type BudgetUser, tableBytesOf } from '../tree/budget.ts';
import { IndexFault, type IndexReader, type Purge } from '../tree/folder.ts';
import { findIndexFault } from '../tree/index-check.ts';
import { IndexTree } from '../tree/index-tree.ts';
import { Compactor } from './compactor.ts';
import type { EventIndexOptions, IndexedLog } from './index-options.ts';
import { IndexStatus } from './index-status.ts';
import { IndexTasks, type Task } from './index-tasks.ts';
import { IndexWaits } from './index-waits.ts';
import { Rebuilder } from './rebuild.ts';

const ERASURE_PAUSE_MS = 100;
/** A query indexes this many records of at most this size itself, because that costs less than starting a task. */
const SHORT_LAG = { records: 8, recordBytes: 4096 };
/** An open index is updated after this many records, so that an update holds up no command for long. */
const UPDATE_RECORDS = 32;
/** A flush stops resting once the next memory table is filled to this share. */
const HURRY_SHARE = 0.25;

/**
 * Keeps the index of a stream up to date. The index holds only applied records, which no leader can replace. Records
 * are added in batches in the background, and before a query that needs them. An idle index is closed.
 */
export class Indexer implements BudgetUser {
  readonly tasks: IndexTasks;
  readonly status: IndexStatus;
  readonly waits: IndexWaits;
  private readonly log: IndexedLog;
  private readonly compactor: Compactor;
  private readonly copier: Copier;
  private readonly options: EventIndexOptions;
  private timer: Timer | undefined;
  /** A log smaller than this is cheaper to reindex than to store an index for. */
  private readonly smallBytes: number;
  /** The size of the records that are applied but not yet indexed. */
  private debtBytes: number;
  private readonly seen: { appliedBytes: number; beginIndex: number };
  /** Small after a read has met an erasure that is not applied yet, because a new replica retries that for minutes. */
  private readBytes = Number.POSITIVE_INFINITY;
  private isFlushDue = false;
  /** The log index of the last erasure whose purge has started. */
  private purgingThrough = 0;
  private discards = 0;
  private usedMs = 0;
  /** The last record that the stored runs should cover. Any lag after it is due to recent writes, not to lost files. */
  private expectedThrough: number;

  constructor(options: EventIndexOptions) {
    const { log, stored } = options;
    this.options = options;
    this.log = log;
    this.tasks = new IndexTasks(options, { failed: (error) => this.fail(error), ended: (task) => this.onEnded(task) });
    this.status = new IndexStatus(options, this.tasks);
    this.compactor = new Compactor(options, this.tasks, this.status);
    this.waits = new IndexWaits(options, this.status);
    this.smallBytes = Math.min(LIMITS.indexSmallBytes, stored.indexFolder.segmentBytes / 4);
    this.copier = new Copier(options, this.tasks, this.status, 4 * this.smallBytes);
    this.debtBytes = Math.min(log.storedBytes, this.smallBytes);
    this.expectedThrough = log.storedBytes < this.smallBytes ? 0 : Number.POSITIVE_INFINITY;
    this.seen = { appliedBytes: log.state.appliedBytes, beginIndex: log.begin.index };
    stored.indexFolder.onScrub((files) => this.scrub(files));
  }

  /** Undefined while the index is closed. */
  get tree(): IndexTree | undefined {
    return this.status.tree;
  }

  get failure(): string | undefined {
    return this.status.indexing.failure;
  }

  /** Whether writes outpace the index, so that new writes must be delayed. */
  get isOverloaded(): boolean {
    const { status, debtBytes } = this;
    const awaitsMerges = (this.tree?.runs.length ?? 0) > LIMITS.indexRuns && this.tasks.has('compact');
    // Many small events take longer to index than their size suggests.
    const isOutrun = debtBytes > LIMITS.indexSmallBytes && status.state('records') === 'outrun';
    return (awaitsMerges || isOutrun || debtBytes > LIMITS.indexDebtBytes) && !status.indexing.isActive;
  }

  /** Keeps the index open, and postpones compression. */
  markUsed(): void {
    this.usedMs = this.options.clock.nowMs();
    this.compactor.unusedTicks = 0;
  }

  /** Call after records were applied or removed. */
  onTurn(): void {
    const { seen, log } = this;
    this.debtBytes += log.state.appliedBytes - seen.appliedBytes;
    seen.appliedBytes = log.state.appliedBytes;
    const lagRecords = log.state.appliedIndex - (this.tree?.tail.index ?? log.state.appliedIndex);
    if (this.debtBytes < this.smallBytes && lagRecords < UPDATE_RECORDS && seen.beginIndex === log.begin.index) return;
    this.compactor.isDue ||= seen.beginIndex !== log.begin.index;
    seen.beginIndex = log.begin.index;
    if (this.status.indexing.isActive) return;
    // Wait a moment, so that the acknowledgements of these records are sent first.
    this.timer ??= this.options.clock.after(1, () => {
      this.timer = undefined;
      this.startDueTasks();
    });
  }

  /** See `EventIndex.purge`. */
  async purge(purge: Purge): Promise<void> {
    // A running update may have read its records before they were purged.
    await this.tasks.get('update');
    await this.tasks.get('purge');
    this.purgingThrough = Math.max(this.purgingThrough, purge.through);
    await this.tasks.get('rebuild');
    for (let isDone = false; !isDone;) {
      const { tree, tasks, status } = this;
      if (status.indexing.isActive) throw purgeDelayed(status.indexing.reason);
      if (status.rebuilder?.isRepairing === true) throw purgeDelayed(status.progress);
      this.markUsed();
      // The files in transit may hold erased events. Once they are adopted or deleted, the purge covers them.
      if (tasks.has('copy')) await tasks.get('copy');
      else if (tree === undefined) await (tasks.get('discard') ?? this.update());
      else if (await tree.areTablesPurged(purge)) isDone = await this.purgeRuns(tree, purge);
      else {
        if (tree.frozen === undefined) this.isFlushDue = true;
        this.startDueTasks();
        await (tasks.get('flush') ?? tasks.get('update'));
      }
    }
  }

  /** Returns false if the index was closed or discarded meanwhile, or a copy has started. */
  private async purgeRuns(tree: IndexTree, purge: Purge): Promise<boolean> {
    if (tree !== this.tree || this.tasks.has('copy')) return false;
    let outcome: 'unfinished' | 'finished' | IndexFault = 'unfinished';
    // Abort a large merge, because it could take minutes and its output would have to be rewritten anyway.
    this.tasks.abortMerge('consolidate');
    await this.tasks.start('purge', async () => {
      try {
        await tree.purge(purge, this.tasks.rewriteFor('purge'), this.log);
        this.copier.purgedThrough = purge.through;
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

  /** Answers a peer that copies this index. */
  async offer(request: IndexRequest): Promise<IndexResponse> {
    this.markUsed();
    await this.openIfClosed();
    const { tree } = this;
    if (tree === undefined || this.status.builds.has('build')) return NOTHING_TO_COPY;
    return await offerFrom(tree, this.options.stored.indexFolder, request);
  }

  get freeableBytes(): number {
    return this.isFlushDue || this.tasks.has('copy') ? 0 : (this.tree?.active.memoryBytes ?? 0);
  }

  shrink(): void {
    this.isFlushDue = true;
    this.startDueTasks();
  }

  tick(): void {
    if (!this.options.stored.indexFolder.hasSpaceFor(0)) this.tasks.abortMerges();
    this.compactor.tick();
    this.startDueTasks();
    this.trackBuild();
    this.trackRepair();
    const { tree, status } = this;
    if (tree === undefined || this.tasks.size > 0 || status.indexing.isActive || this.isBehind) return;
    if (this.options.clock.nowMs() - this.usedMs < LIMITS.indexIdleMs || status.builds.size > 0) return;
    if (tree.active.logBytes >= this.smallBytes) {
      this.shrink();
      return;
    }
    this.debtBytes = tree.active.logBytes;
    this.expectedThrough = tree.active.after;
    this.close();
    this.options.budget.leave(this);
  }

  stop(): void {
    this.status.isStopped = true;
    this.status.indexing.pause('the replica has stopped', Number.POSITIVE_INFINITY);
    this.timer?.cancel();
    this.close();
    this.options.budget.leave(this);
  }

  /** Verifies the files without opening the index, and starts a rebuild if they are corrupt. */
  private async scrub(files: IndexReader): Promise<string | undefined> {
    const { log, discards } = this;
    if (this.status.isStopped || this.tasks.has('discard')) return undefined;
    const fault = await findIndexFault(files, {
      removedThrough: () => log.begin.index,
      used: () => this.tree?.fileNames,
    });
    // Ignore the fault if the index was discarded during the check, because a rebuild reuses the file names.
    if (fault === undefined || this.status.isStopped || discards !== this.discards) return undefined;
    await this.openIfClosed();
    // Opening the index may have discarded it, or deleted the file as unused.
    const isUsed = fault.file === undefined || this.tree?.fileNames.includes(fault.file) !== false;
    if (discards === this.discards && isUsed) this.fail(fault);
    return fault.message;
  }

  private get isBehind(): boolean {
    return (this.tree?.tail.index ?? -1) < this.log.state.appliedIndex;
  }

  private get canUpdate(): boolean {
    if (this.status.indexing.isActive || this.tasks.has('discard') || this.tasks.has('copy')) return false;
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

  /**
   * Whether the log is small and the oldest run mostly holds expired events, as happens after retention has rewritten
   * the log. Reindexing is then the cheapest way to free the space.
   */
  private isMostlyExpired(tree: IndexTree): boolean {
    const { begin, storedBytes } = this.log;
    if (storedBytes > LIMITS.rewrittenBytes) return false;
    return tree.bytesSpanning(begin.index) > LIMITS.reclaimedBytesMin + 2 * storedBytes;
  }

  /** A build flushes on another thread, unless its merges fall behind and need that core. */
  private flush(tree: IndexTree): Promise<void> {
    const inThread = this.status.builds.has('build') && tree.runs.length < LIMITS.indexRuns * (2 / 3);
    const { clock, budget } = this.options;
    const slices = new BackgroundSlices(clock, () => (this.isFlushUrgent(tree) ? budget.slices : undefined));
    return tree.flush(this.compactor.isQuiet, inThread, slices);
  }

  private isFlushUrgent({ active, frozen }: IndexTree): boolean {
    const isAwaited = this.status.builds.size > 0 || (frozen?.purgedThrough ?? 0) < this.purgingThrough;
    const filledBytes = Math.max(active.memoryBytes, active.logBytes) + this.debtBytes;
    return isAwaited || this.options.budget.isTight || filledBytes >= HURRY_SHARE * this.tableBytes;
  }

  /** Starts the tasks that are due. */
  startDueTasks(): void {
    const { tree, tasks, log } = this;
    const { budget } = this.options;
    if (this.status.indexing.isActive || tasks.has('discard') || tasks.has('copy')) return;
    if (tree !== undefined && (tree.tail.index < log.begin.index || this.isMostlyExpired(tree))) {
      // A snapshot or retention has overtaken the index.
      this.discard();
      return;
    }
    const isLeftToPeers = tree !== undefined && this.copier.takesOver(tree);
    if (isLeftToPeers) this.trackBuild();
    if (tasks.has('copy')) return;
    if (tree !== undefined && !tree.frozen && !tasks.has('update') && (this.isFlushDue || this.isFull(tree))) {
      this.isFlushDue = false;
      if (tree.tail.index > tree.active.after) tree.freeze(this.status.builds.has('build'));
    }
    if (tree?.frozen !== undefined) void this.tasks.start('flush', () => budget.flushes.run(() => this.flush(tree)));
    if (tree !== undefined) this.compactor.startIfDue(tree);
    if (this.isBehind && this.canUpdate && !isLeftToPeers) void this.update();
    const { rebuilder, rebuilding } = this.status;
    if (rebuilder?.isDue === true && !rebuilding.isActive) void tasks.start('rebuild', () => this.rebuild(rebuilder));
  }

  private async rebuild(rebuilder: Rebuilder): Promise<void> {
    const { rebuilding } = this.status;
    const rewrite = this.tasks.rewriteFor('rebuild');
    try {
      await rebuilder.step(rewrite);
      rebuilding.failure = undefined;
    } catch (error) {
      if (!(error instanceof IndexFault) || error.kind === 'corrupt') throw error;
      if (!rewrite.signal.aborted) rebuilding.afterFailure(error);
    }
  }

  private onEnded(task: Task): void {
    if (this.status.isStopped) return;
    if (task === 'copy') this.debtBytes = Math.min(this.debtBytes, this.status.lagBytes);
    if (task === 'update' || task === 'flush' || task === 'copy') this.trackBuild();
    if (task === 'flush' || task === 'purge' || task === 'rebuild' || task === 'copy') this.compactor.isDue = true;
    if (task === 'rebuild') this.status.trackRepair();
    this.options.budget.use(this, this.tree?.tableBytes ?? 0);
    this.options.budget.relieve();
    this.waits.check();
    this.startDueTasks();
  }

  /** Returns undefined if the index is open, or cannot be opened now. */
  openIfClosed(): Promise<void> | undefined {
    return this.tree === undefined && this.canUpdate ? this.update() : undefined;
  }

  /** Takes a step towards a record, for a query. Returns undefined if it is indexed, or would not be reached soon. */
  stepTowards(index: number): Promise<void> | undefined {
    const { tree } = this;
    if ((tree?.tail.index ?? -1) >= index || !this.canUpdate) return undefined;
    if (tree !== undefined && this.closeShortLag(tree)) return undefined;
    const state = this.status.state('records');
    return state === 'closed' || state === 'current' || state === 'stalled' ? this.update() : undefined;
  }

  /** Returns false, and adds nothing, unless all missing records are few, small and cached. */
  private closeShortLag(tree: IndexTree): boolean {
    const { log, budget } = this.options;
    const { appliedIndex } = log.state;
    const from = tree.tail.index + 1;
    if (appliedIndex - from >= SHORT_LAG.records || this.tasks.has('update') || this.status.builds.has('build'))
      return false;
    const records: LogRecord[] = [];
    for (let index = from; index <= appliedIndex; index++) {
      const record = log.cachedRecordAt(logIndex(index));
      if (record?.kind !== 'events' || plainSizeOf(record) > SHORT_LAG.recordBytes) return false;
      records.push(record);
    }
    try {
      finish(this.adding(tree, records));
    } catch (error) {
      this.fail(error);
      return true;
    }
    budget.use(this, tree.tableBytes);
    budget.relieve();
    if (this.isFull(tree)) this.startDueTasks();
    return true;
  }

  /** Opens the index, or adds the next records to it. */
  private update(): Promise<void> {
    const { tree } = this;
    const { budget } = this.options;
    this.markUsed();
    return this.tasks.start('update', () =>
      budget.updates.run(() => (tree === undefined ? this.open() : this.extend(tree))),
    );
  }

  private async open(): Promise<void> {
    const { log, stored, budget } = this.options;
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
      { folder: stored.indexFolder, budget, incarnation, logPurgedThrough },
      { begin, contains, descendsFrom, purgedThrough: purgedThrough() },
    );
    if (this.status.isStopped) return;
    this.status.tree = tree;
    if (tree.corruption !== undefined) this.options.observer?.discarded(tree.corruption);
    const shared = { folder: stored.indexFolder, budget, logPurgedThrough };
    this.status.rebuilder = new Rebuilder(tree, { ...shared, log, tableBytes: this.tableBytes });
    this.compactor.isDue = true;
    if (!this.isBehind) this.debtBytes = 0;
    this.status.indexing.failure = undefined;
    if (tree.tail.index < this.expectedThrough) {
      this.copier.want();
      this.trackBuild(true);
    }
    this.expectedThrough = 0;
  }

  private async extend(tree: IndexTree): Promise<void> {
    const { log, budget } = this.options;
    if (budget.slices.isDue) await budget.slices.next();
    const maxBytes = Math.min(this.readBytes, 4 * this.smallBytes);
    const records = await log.read(logIndex(tree.tail.index + 1), log.state.appliedIndex, maxBytes);
    this.readBytes = 8 * maxBytes;
    const linkAt = records.findIndex(({ kind }) => kind === 'tag-links');
    // A link record needs further reads, so it is added alone.
    const link = linkAt === 0 ? records[0] : undefined;
    const linked = link && (await readLinked(log, link, budget.slices));
    await runSliced(budget.slices, this.adding(tree, linkAt === -1 ? records : records.slice(0, linkAt || 1), linked));
  }

  private *adding(tree: IndexTree, records: readonly LogRecord[], linked?: readonly LinkedEvents[]): Work<void> {
    const { active } = tree;
    const build = this.status.builds.get('build');
    for (const record of records) {
      const tableBytes = active.memoryBytes;
      yield* active.adding(record, linked);
      if (build !== undefined && record.kind === 'events') build.indexedEvents += record.eventCount;
      const bytes = plainSizeOf(record);
      this.debtBytes = Math.max(0, this.debtBytes - bytes);
      // An event with tags is copied several times, so it causes more merging than its size in the log suggests.
      this.compactor.countIndexed(Math.max(bytes, active.memoryBytes - tableBytes));
      if (active.memoryBytes >= LIMITS.indexTableBytes) break;
    }
    if (tree.frozen === undefined) this.status.indexing.failure = undefined;
    if (!this.isBehind) this.debtBytes = 0;
  }

  fail(error: unknown): void {
    const { isStopped, indexing } = this.status;
    if (isStopped || this.tasks.has('discard')) return;
    if (error instanceof IndexFault && error.kind === 'corrupt') this.replaceCorrupt(error);
    else if (error instanceof FlotillaError && error.code === 'NO_LEADER') {
      // The replica is catching up with an erasure, which needs no warning.
      indexing.pause(error.message, ERASURE_PAUSE_MS);
      this.readBytes = 1;
    } else if (error instanceof IndexFault || error instanceof FlotillaError) {
      const isOvertaken = error instanceof FlotillaError && error.code === 'POSITION_REMOVED';
      if (!isOvertaken) indexing.afterFailure(error);
    } else {
      this.stop();
      this.options.onFatal(error);
    }
  }

  /** Repairs the corrupt file if possible, and otherwise rebuilds the whole index. */
  private replaceCorrupt(fault: IndexFault): void {
    const { observer } = this.options;
    const { rebuilder, indexing, rebuilding } = this.status;
    const wasRepairing = rebuilder?.isRepairing === true;
    const outcome = rebuilder?.noteCorrupt(fault.file);
    if (outcome === undefined) {
      observer?.discarded(fault.message);
      this.expectedThrough = Number.POSITIVE_INFINITY;
      indexing.afterCorruption(fault);
      this.discard();
      return;
    }
    if (outcome === 'new') {
      observer?.fileCorrupt(fault.message);
      rebuilding.afterCorruption(fault, !wasRepairing);
    }
    // Queries wait for the repair, so it must not wait for a large merge.
    if (!wasRepairing) this.tasks.abortMerge('consolidate');
    this.trackRepair();
    this.startDueTasks();
  }

  /** Deletes the index, which is then copied or built again. */
  private discard(): void {
    const { indexFolder } = this.options.stored;
    const { indexing } = this.status;
    this.discards++;
    this.status.restartBuild();
    this.copier.want();
    const running = this.tasks.allBut('discard');
    const remove = async (): Promise<void> => {
      await Promise.all(running);
      for (const name of await indexFolder.list()) await indexFolder.remove(name);
    };
    void this.tasks.start('discard', () => remove().catch((error: Error) => indexing.afterFailure(error)));
    this.close();
  }

  private close(): void {
    this.tasks.abortMerges();
    this.tree?.close();
    this.status.tree = undefined;
    this.status.rebuilder = undefined;
    this.trackRepair();
    this.isFlushDue = false;
  }

  private trackRepair(): void {
    this.status.trackRepair();
    this.waits.check();
  }

  private trackBuild(hasLostFiles = false): void {
    if (!this.isBehind && this.tree?.frozen === undefined) this.status.indexing.failure = undefined;
    if (!this.status.trackBuild(hasLostFiles)) return;
    // A restart would otherwise repeat the end of the build.
    this.isFlushDue = true;
    this.compactor.isDue = true;
  }
}

function purgeDelayed(reason: string): FlotillaError {
  return new FlotillaError('NOT_READY', `cannot purge the index yet: ${reason}`);
}
