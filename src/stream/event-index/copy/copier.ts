import { type ActorId, FlotillaError, ignoreFailure } from '../../../base/index.ts';
import type { OfferedRun } from '../../base/index-transport.ts';
import { tableBytesOf } from '../tree/budget.ts';
import { IndexFault } from '../tree/folder.ts';
import type { IndexTree } from '../tree/index-tree.ts';
import type { EventIndexOptions } from '../upkeep/index-options.ts';
import type { IndexStatus } from '../upkeep/index-status.ts';
import type { IndexTasks } from '../upkeep/index-tasks.ts';
import { BUILD_COST, type CopyPlan, planCopy } from './copy-plan.ts';
import { CorruptRun, FileGone, FileTransfer } from './file-transfer.ts';
import type { PeerIndexes } from './peer-indexes.ts';
import { RunCopy } from './run-copy.ts';

/** The plans that one peer may outdate in a row. Purges wait for a copy, so it must end. */
const PLANS_MAX = 8;
/** Waiting for a peer's link or purge may take about a sixth of the time of a build. */
const PATIENCE = { msPerEvent: 0.005, maxMs: 60_000, stepMs: 50 };
/** A node that has just started learns within this time which peer leads, and so which to spare. */
const LEADER_WAIT_MS = 500;
/** The log is indexed between attempts. A pause is also this many times as long as the attempt before it. */
const PAUSE = { minMs: 250, maxMs: 60_000, factor: 4 };

/**
 * What a peer could contribute: `nothing` more, something once it has `purged` as far as this replica, or it was
 * `unreachable`.
 */
type Prospect = 'nothing' | 'purged' | 'unreachable';

interface Attempt {
  readonly peers: PeerIndexes;
  readonly tree: IndexTree;
  readonly signal: AbortSignal;
}

/** Decides when a replica copies runs from its peers instead of indexing its log, and from which peer. */
export class Copier {
  /** The last erasure that the index was purged for in this process. The log's own record of it follows later. */
  purgedThrough = 0;
  private readonly options: EventIndexOptions;
  private readonly tasks: IndexTasks;
  private readonly status: IndexStatus;
  /** A smaller rest of the log is indexed about as fast as a peer is asked. */
  private readonly bytesMin: number;
  /** Set when files were lost or the log is new. A replica that is merely outrun by writes leaves its peers alone. */
  private isWanted = false;
  /** The record to apply before the next attempt, because a run is adopted only if it matches the log. */
  private awaitedIndex = 0;
  private pause = { untilMs: Number.NEGATIVE_INFINITY, durationMs: 0 };
  /** The peers' runs that have failed verification, as `ACTOR NAME`. */
  private readonly corrupt = new Set<string>();

  constructor(options: EventIndexOptions, tasks: IndexTasks, status: IndexStatus, bytesMin: number) {
    this.options = options;
    this.tasks = tasks;
    this.status = status;
    this.bytesMin = bytesMin;
  }

  /** Call when the index may lack runs that the peers have. */
  want(): void {
    this.isWanted = true;
  }

  /** Starts a copy if one is due. Returns whether the log should be left unindexed for now. */
  takesOver(tree: IndexTree): boolean {
    const { log, clock } = this.options;
    const { appliedIndex } = log.state;
    const { leaderCommitIndex, initialBacklogEnd } = log.members;
    const backlogEnd = log.isCopyingLog ? leaderCommitIndex : initialBacklogEnd;
    if (backlogEnd > this.awaitedIndex) {
      this.awaitedIndex = backlogEnd;
      this.isWanted = true;
    }
    const peers = this.isWanted ? this.options.peerIndexes?.() : undefined;
    if (peers === undefined) return false;
    if (appliedIndex < Math.min(this.awaitedIndex, Math.max(leaderCommitIndex, log.commitIndex))) return true;
    if (!this.lacksMuch(tree)) {
      // A replica without a leader may still be far from the end of the log.
      if (appliedIndex >= this.awaitedIndex) this.forget();
      return false;
    }
    if (clock.nowMs() < this.pause.untilMs || this.sources.length === 0) return false;
    void this.tasks.start('copy', () => this.attempt({ peers, tree, signal: this.tasks.rewriteFor('copy').signal }));
    return true;
  }

  private forget(): void {
    this.isWanted = false;
    this.pause.durationMs = 0;
    this.corrupt.clear();
  }

  private lacksMuch({ tail }: IndexTree): boolean {
    const { commitIndex, begin, storedBytes } = this.options.log;
    const share = (commitIndex - tail.index) / Math.max(1, commitIndex - begin.index);
    return share > 1 / BUILD_COST && share * storedBytes >= this.bytesMin;
  }

  /** The leader comes last, because it serves the commands. New replicas start with different followers. */
  private get sources(): ActorId[] {
    const { self, leader, membership } = this.options.log;
    const others = membership.voters.filter((actor) => actor !== self);
    const followers = others.filter((actor) => actor !== leader);
    followers.push(...followers.splice(0, self % Math.max(1, followers.length)));
    return [...followers, ...others.filter((actor) => actor === leader)];
  }

  private async attempt(attempt: Attempt): Promise<void> {
    const { clock, log } = this.options;
    const { tree, signal } = attempt;
    const startMs = clock.nowMs();
    const startIndex = tree.tail.index;
    const patienceMs = Math.min(PATIENCE.maxMs, PATIENCE.msPerEvent * this.status.lagEvents);
    const isDone = (): boolean => signal.aborted || !this.lacksMuch(tree);
    const step = (): Promise<void> => new Promise((resolve) => clock.after(PATIENCE.stepMs, resolve));
    const leaderDueMs = startMs + Math.min(LEADER_WAIT_MS, patienceMs / 2) - PATIENCE.stepMs;
    while (log.leader === undefined && clock.nowMs() < leaderDueMs && !isDone()) await step();
    for (;;) {
      const prospects: Prospect[] = [];
      for (const peer of this.sources) if (!isDone()) prospects.push(await this.copyFrom(peer, attempt));
      const mayImprove = prospects.includes('purged') || prospects.every((each) => each === 'unreachable');
      if (isDone() || !mayImprove || clock.nowMs() - startMs >= patienceMs) break;
      await step();
    }
    const wastedMs = tree.tail.index > startIndex ? 0 : clock.nowMs() - startMs;
    const durationMs = Math.min(PAUSE.maxMs, Math.max(PAUSE.minMs, 2 * this.pause.durationMs));
    const isAwaiting = log.state.appliedIndex < this.awaitedIndex && this.pause.durationMs === 0;
    this.pause = {
      durationMs,
      untilMs: isAwaiting ? 0 : clock.nowMs() + Math.max(durationMs, PAUSE.factor * wastedMs),
    };
  }

  /** Copies what one peer can contribute. No file in transit outlasts this call, unless the disk fails. */
  private async copyFrom(peer: ActorId, attempt: Attempt): Promise<Prospect> {
    const { log, stored, observer } = this.options;
    const { peers, tree, signal } = attempt;
    const before = tree.tail;
    const progress = { peer, bytes: 0, totalBytes: 0 };
    const onStored = (bytes: number): void => {
      progress.bytes += bytes;
      observer?.fileCopied?.(bytes);
    };
    const onPlanned = (bytes: number): void => {
      progress.totalBytes = progress.bytes + bytes;
      this.status.copying = progress;
    };
    const shared = { peers, peer, signal, onStored };
    const files = new FileTransfer({ ...shared, group: log.id, folder: stored.indexFolder, output: tree.newOutput() });
    try {
      return await this.copyPlans(peer, attempt, files, onPlanned);
    } catch (error) {
      if (!(error instanceof IndexFault || error instanceof FlotillaError)) throw error;
      const hasBegun = this.status.copying !== undefined || error instanceof IndexFault;
      if (hasBegun && !signal.aborted) observer?.copyFailed?.(peer, error.message);
      return hasBegun ? 'nothing' : 'unreachable';
    } finally {
      this.status.copying = undefined;
      // What remains belongs to no run, so a purge deletes it.
      await files.keepOnly([]).catch(ignoreFailure);
      if (tree.tail.index > before.index && progress.bytes > 0) {
        this.status.restartBuild();
        observer?.copied?.(peer, progress.bytes);
      }
    }
  }

  private async copyPlans(
    peer: ActorId,
    attempt: Attempt,
    files: FileTransfer,
    onPlanned: (bytes: number) => void,
  ): Promise<Prospect> {
    const { log, budget, stored } = this.options;
    const { peers, tree, signal } = attempt;
    const { hasSpaceFor } = stored.indexFolder;
    const source = { log, signal, slices: budget.slices, tableBytes: tableBytesOf(stored.indexFolder) };
    for (let plans = 1; ; plans++) {
      const offered = await peers.transfers.run(() => peers.runsOf(peer, log.id));
      const intact = offered.filter(({ name }) => !this.corrupt.has(`${peer} ${name}`));
      // Merges and purges continue unless there is something to copy. They can change what is worth copying.
      if (this.usablePlan(tree, intact) !== undefined) await this.endOtherTasks(attempt);
      const plan = signal.aborted ? undefined : this.usablePlan(tree, intact);
      if (plan === undefined) return this.prospectOf(tree, intact);
      try {
        await new RunCopy({ ...source, tree, files, tables: budget.rebuilds, hasSpaceFor, onPlanned }, plan).run();
        if (!this.lacksMuch(tree) || plans >= PLANS_MAX) return 'nothing';
      } catch (error) {
        if (error instanceof CorruptRun) this.corrupt.add(`${peer} ${error.run}`);
        if (!(error instanceof FileGone) || plans >= PLANS_MAX) throw error;
      }
    }
  }

  private async endOtherTasks({ tree, signal }: Attempt): Promise<void> {
    const { tasks } = this;
    // A discard waits for this task, and aborts it first.
    for (let others = tasks.allBut('copy'); others.length > 0 && !signal.aborted; others = tasks.allBut('copy')) {
      for (const task of ['compact', 'consolidate', 'rebuild'] as const) tasks.abortMerge(task);
      await Promise.all(others);
    }
    if (!signal.aborted) await tree.removeLeftovers();
  }

  /** A run from before this replica's last purge would bring erased events back. A later purge covers the copy. */
  private isPurged({ purgedThrough }: OfferedRun): boolean {
    return purgedThrough >= Math.max(this.purgedThrough, this.options.purgedThrough?.() ?? 0);
  }

  private usablePlan(tree: IndexTree, runs: readonly OfferedRun[]): CopyPlan | undefined {
    const { appliedIndex } = this.options.log.state;
    const usable = runs.filter((run) => this.isPurged(run) && reachOf(run) <= appliedIndex);
    return this.planFor(tree, usable);
  }

  private planFor({ runs, tail }: IndexTree, offered: readonly OfferedRun[]): CopyPlan | undefined {
    const ends = runs.map((run) => run.tail.index);
    return planCopy({ begin: this.options.log.begin.index, ends, tail: tail.index }, offered);
  }

  private prospectOf(tree: IndexTree, runs: readonly OfferedRun[]): Prospect {
    const planned = this.planFor(tree, runs)?.runs ?? [];
    this.awaitedIndex = Math.max(this.awaitedIndex, ...planned.map(reachOf));
    return planned.every((run) => this.isPurged(run)) ? 'nothing' : 'purged';
  }
}

/** The last record that a run reflects. */
function reachOf({ last, purgedThrough }: OfferedRun): number {
  return Math.max(last, purgedThrough);
}
