import { FlotillaError, LIMITS } from '../../base/index.ts';
import { checkpointProgress, type Projection } from '../../state-machines/stream/index.ts';
import type { DeferredProgress, WriteProgress } from '../base/deferred-progress.ts';
import type { AppendProgress } from '../consumers/base/progress-committer.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import type { CommitMatcher } from '../matching/commit-matcher.ts';
import type { Projections } from './projections.ts';

export interface CheckpointCommitterOptions extends Pick<StreamOptions, 'group' | 'clock'> {
  readonly projections: Projections;
  readonly deferred: DeferredProgress;
  readonly matcher: Pick<CommitMatcher, 'hurry'>;
  readonly append: AppendProgress;
}

/** The leader's state for the commits of one projection. */
interface Commits {
  /** A deferred commit, until it has an outcome. Calling `write` again returns the same promise. */
  held: { readonly epoch: number; readonly write: WriteProgress } | undefined;
  /** When the last deferred commit ended. */
  answeredMs: number;
  /** The number of callers that wait for the checkpoint. While there are any, nothing is deferred. */
  waiters: number;
}

/**
 * Commits the checkpoints of a stream's projections on its leader. An instance has one commit in flight, and sends its
 * newest checkpoint after the response. So deferring a commit also saves the requests for later batches, and ending the
 * delay asks the instance for its current position.
 */
export class CheckpointCommitter {
  private readonly options: CheckpointCommitterOptions;
  private readonly commits = new Map<string, Commits>();

  constructor(options: CheckpointCommitterOptions) {
    const { projections } = options;
    this.options = options;
    // The response makes an instance notice that its epoch has ended.
    projections.watchers.add(() => {
      for (const [name, { held }] of this.commits)
        if (held !== undefined && projections.get(name)?.epoch !== held.epoch) void held.write();
    });
  }

  /** Moves the checkpoint of `projection` with a separate record. Resolves when that record is applied. */
  async commit(
    projection: Projection,
    checkpoint: string,
    findings: Pick<Projection, 'missed' | 'coverage'> = {},
  ): Promise<void> {
    const { name, epoch, recorded, checkpoint: current } = projection;
    const expected = recorded === undefined ? { expected: current } : { expected: recorded, shared: current };
    const change = { action: 'commit', name, epoch, ...expected, checkpoint, ...findings } as const;
    await this.options.projections.change(change);
  }

  /** Like {@link commit}, but shares a later log entry if nobody waits. See `canShareCheckpoint`. */
  defer(projection: Projection, checkpoint: string): Promise<void> {
    const { deferred, clock } = this.options;
    const commits = this.commitsOf(projection);
    if (commits.waiters > 0 || commits.held !== undefined) return this.commit(projection, checkpoint);
    return new Promise((resolve, reject) => {
      let written: Promise<void> | undefined;
      const end = (): void => {
        commits.held = undefined;
        commits.answeredMs = clock.nowMs();
      };
      const write = (): Promise<void> => {
        deferred.remove(write);
        written ??= this.share(projection, checkpoint).finally(end).then(resolve, reject);
        return written;
      };
      commits.held = { epoch: projection.epoch, write };
      deferred.add(write, LIMITS.checkpointDelayMsMin, LIMITS.checkpointDelayMsMax);
    });
  }

  /** Resolves when the checkpoint reaches `id`, or after a short timeout. */
  async reached(projection: Projection, id: string): Promise<void> {
    const isReached = (now?: Projection): boolean => now?.pending === '' && now.checkpoint >= id;
    if (isReached(projection)) return;
    this.options.matcher.hurry();
    await this.awaiting(projection, () => this.until(projection, isReached, LIMITS.projectionWaitMs));
  }

  /**
   * Brings a deferred checkpoint up to date with the batches that the instance has finished. `isBehind` returns whether
   * a matching event follows the checkpoint. If the instance then sends no commit, it is still working on that event.
   */
  async catchUp(projection: Projection, isBehind: (projection: Projection) => Promise<boolean>): Promise<void> {
    const { projections, clock } = this.options;
    const commits = this.commitsOf(projection);
    const leftMs = (): number => Math.ceil(commits.answeredMs + LIMITS.checkpointFollowUpMs - clock.nowMs());
    if (commits.held === undefined && leftMs() <= 0) return;
    await this.awaiting(projection, async () => {
      const written: Promise<unknown> = commits.held?.write() ?? Promise.resolve();
      await written;
      const answered = projections.get(projection.name);
      if (answered !== undefined && (await isBehind(answered)))
        await this.until(projection, (now) => now?.checkpoint !== answered.checkpoint, Math.max(0, leftMs()));
    });
  }

  private async share(projection: Projection, checkpoint: string): Promise<void> {
    const { group, projections, append } = this.options;
    const { name, epoch, checkpoint: expected } = projection;
    // The caller needs a write of its own anyway, and may take a backup next.
    if (this.commitsOf(projection).waiters > 0) return await this.commit(projection, checkpoint);
    // An `events` record counts toward `maxBytes`, so checkpoints in it would push events out of the stream.
    if (group.state.machine.settings?.maxBytes !== undefined) return await this.commit(projection, checkpoint);
    try {
      const { index } = await append(checkpointProgress(group.term, { name, epoch, expected, checkpoint }));
      await group.state.reachedByProposal(index);
      // Only waiters watch for a shared checkpoint, and notifying costs time for each projection.
      if (this.commitsOf(projection).waiters > 0) for (const watcher of projections.watchers) watcher();
    } catch (error) {
      // A nearly full disk still accepts a `projection` record.
      if (!(error instanceof FlotillaError) || error.code !== 'DISK_NEARLY_FULL') throw error;
      await this.commit(projection, checkpoint);
    }
  }

  private async awaiting(projection: Projection, wait: () => Promise<void>): Promise<void> {
    const commits = this.commitsOf(projection);
    commits.waiters++;
    try {
      void commits.held?.write();
      await wait();
    } finally {
      commits.waiters--;
    }
  }

  private until({ name }: Projection, isDone: (now?: Projection) => boolean, timeoutMs: number): Promise<void> {
    const { projections, clock } = this.options;
    return new Promise((resolve) => {
      const finish = (): void => {
        timer.cancel();
        projections.watchers.delete(check);
        resolve();
      };
      const check = (): void => {
        if (isDone(projections.get(name))) finish();
      };
      const timer = clock.after(timeoutMs, finish);
      projections.watchers.add(check);
      check();
    });
  }

  private commitsOf({ name }: Projection): Commits {
    const known = this.commits.get(name);
    if (known !== undefined) return known;
    for (const each of this.commits.keys())
      if (this.options.projections.get(each)?.name !== each) this.commits.delete(each);
    const commits = { held: undefined, answeredMs: Number.NEGATIVE_INFINITY, waiters: 0 };
    this.commits.set(name, commits);
    return commits;
  }
}
