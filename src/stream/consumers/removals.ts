import { firstWhere, ignoreFailure, LIMITS } from '../../base/index.ts';
import {
  type ConsumerGroup,
  groupCommand,
  type LogBeginContent,
  logBeginCommand,
  missedSpansOf,
  type RemovalBasis,
  settledThrough,
  waitsForJobs,
} from '../../state-machines/stream/index.ts';
import { firstOf } from '../base/stream-group.ts';
import { countLoss, type LostJobs, lostJobs, type Release, requireNoLoss } from './backlog/lost-jobs.ts';
import type { JobWaiters } from './outcomes/job-waiters.ts';
import type { ConsumersContext } from './running/local-groups.ts';

/** Commits the removals of retention, each with the number of jobs that it costs every consumer group. */
export class Removals {
  /** The removal that is being committed. It never rejects. */
  committing: Promise<unknown> | undefined;
  private readonly context: ConsumersContext & { readonly waiters: JobWaiters };

  constructor(context: Removals['context']) {
    this.context = context;
  }

  /** Lowers `wanted`, so that no consumer group has too many waiting jobs to drop at once. */
  firstToKeep(wanted: number): number {
    const { group } = this.context.log;
    const { firstCounter } = firstOf(group);
    let firstKept = wanted;
    for (const state of group.state.machine.groups.all()) {
      if (firstKept - Math.max(firstCounter, state.position + 1) <= LIMITS.expiringJobs) continue;
      const retained = firstWhere(state.failed, ([counter]) => counter >= firstCounter);
      firstKept = Math.min(firstKept, state.failed[retained + LIMITS.expiringJobs]?.[0] ?? firstKept);
    }
    return firstKept;
  }

  /** See {@link lostJobs}. */
  async lostJobs(firstKept: number, moved: readonly string[]): Promise<LostJobs[]> {
    const { log, groups } = this.context;
    for (const { name } of log.group.state.machine.groups.all()) await groups.catchUp(name);
    return await lostJobs(log, firstKept, moved);
  }

  /** See {@link requireNoLoss}. */
  async requireNoLoss(name: string, release: Release, firstKept: number): Promise<void> {
    const { log, groups } = this.context;
    await groups.catchUp(name);
    await requireNoLoss(log, groups.stateOf(name), release, firstKept);
  }

  async remove(begin: LogBeginContent, basis: RemovalBasis): Promise<void> {
    const { waiters, groups } = this.context;
    await waiters.beforeRemoval(begin.firstCounter);
    await groups.parkedChanges.run(() => this.countAndRemove(begin, basis));
  }

  private async countAndRemove(begin: LogBeginContent, basis: RemovalBasis): Promise<void> {
    const { log, clock, groups } = this.context;
    const { group } = log;
    const losing = group.state.machine.groups.all().filter((state) => this.mayLose(state, begin));
    const untilMs = clock.nowMs() + LIMITS.skipCountMs;
    const hasTime = (): boolean => clock.nowMs() < untilMs;
    using pauses = new DisposableStack();
    try {
      for (const state of losing) {
        const running = groups.of(state).beginRemoval(state, begin.firstCounter, pauses);
        await this.planLoss(state.name, begin.firstCounter, running, hasTime);
      }
      // The losses are counted, so the record settles all removed events.
      const settling = { ...begin, finishedBefore: begin.firstCounter };
      const removal = group.execute(logBeginCommand(group.self, settling, basis));
      this.committing = removal.catch(ignoreFailure);
      await removal;
    } finally {
      this.committing = undefined;
    }
  }

  /** A loss that was planned for a removal that failed must be replaced, even by none. */
  private mayLose(state: ConsumerGroup, { firstCounter, finishedBefore = 0 }: LogBeginContent): boolean {
    const { webhook, parked, replays, ledger, plannedLoss } = state;
    if (plannedLoss !== undefined) return true;
    const isKept = webhook === undefined && waitsForJobs(this.context.log.group.state.machine.settings);
    if (isKept || finishedBefore >= firstCounter) return false;
    return settledThrough(state) < firstCounter - 1 || parked + replays.length + missedSpansOf(ledger).length > 0;
  }

  /** Commits a loss that takes effect with the removal, so that it counts once even if the leader changes meanwhile. */
  private async planLoss(name: string, firstKept: number, running: number[], hasTime: () => boolean): Promise<void> {
    const { log, clock } = this.context;
    const { group } = log;
    // A job leaves the runner when its outcome is committed, so the state must include that commit.
    await group.state.reached(group.commitIndex);
    const state = group.state.machine.groups.get(name);
    if (state === undefined) return;
    const { skipped, parked, keys } = await countLoss(log, state, firstKept, new Set(running), hasTime);
    const jobs = skipped + running.length > 0 && { skipped, running };
    const plannedLoss = { firstKept, atMs: clock.utcMs(), count: parked, keys: keys.size, ...jobs };
    if (jobs || parked > 0 || state.plannedLoss !== undefined)
      await group.execute(groupCommand(group.self, { action: 'set', name: state.name, plannedLoss }));
  }
}
