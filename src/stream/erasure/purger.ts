import { FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.js';
import type { Timer } from '../../raft-group/index.js';
import type { EventIndex } from '../event-index/index.js';
import type { PurgePacing, StoredPurge } from '../ports.js';
import type { StreamOptions } from '../stream-group.js';
import { BlankCheck } from './blank-check.js';
import type { HiddenEvents } from './hidden-events.js';
import { recordPurgeOf } from './purged-record.js';

/** The progress of one replica's purge. Each index refers to an erasure record, or is 0. */
export interface PurgeProgress {
  readonly hiddenThrough: LogIndex;
  readonly purgedThrough: LogIndex;
  /** The log bytes that the running purge has read or rewritten. */
  readonly processedBytes: number;
  /** For how long this process has known of an erasure that is not purged yet, or 0 if there is none. */
  readonly pendingMs: number;
  /** Why the last attempt failed. Empty if it succeeded. */
  readonly problem: string;
}

type PurgerOptions = Pick<StreamOptions, 'group' | 'stored' | 'clock' | 'budget' | 'streamObserver' | 'onFatal'>;

/** Removes erased events from this replica's files in the background, and retries until that succeeds. */
export class Purger {
  private readonly options: PurgerOptions;
  private readonly hidden: HiddenEvents;
  private readonly index: EventIndex;
  private readonly blanks: BlankCheck;
  /** Set from the moment that a purge is scheduled until it has finished. */
  private isBusy = false;
  private isStopped = false;
  private timer: Timer | undefined;
  private wake: () => void = () => undefined;
  private pendingSinceMs: number | undefined;
  private processedBytes = 0;
  private problem = '';

  constructor(options: PurgerOptions, hidden: HiddenEvents, index: EventIndex) {
    this.options = options;
    this.hidden = hidden;
    this.index = index;
    this.blanks = new BlankCheck(options.group, options.budget.slices);
    options.stored.purge?.onReceived((records) => this.blanks.add(records));
  }

  get progress(): PurgeProgress {
    const { group, stored, clock } = this.options;
    const { processedBytes, problem, pendingSinceMs } = this;
    return {
      hiddenThrough: group.state.machine.erasureIndex,
      purgedThrough: stored.purge?.through ?? logIndex(0),
      processedBytes,
      pendingMs: pendingSinceMs === undefined ? 0 : Math.round(clock.nowMs() - pendingSinceMs),
      problem,
    };
  }

  /** Schedules a purge if an erasure was applied, or a repair has fetched purged records. Called frequently. */
  onTurn(): void {
    const { group, stored, clock } = this.options;
    const { purge } = stored;
    if (purge === undefined || this.isStopped) return;
    if (group.state.machine.erasureIndex <= purge.through && !this.blanks.isPending) return;
    // Loading starts now, so that consumer groups drop the events without waiting for a read.
    if (this.problem === '') void this.hidden.current();
    if (this.isBusy) return;
    this.isBusy = true;
    this.pendingSinceMs ??= clock.nowMs();
    const delayMs = this.problem === '' ? LIMITS.purgeDelayMs : LIMITS.purgeRetryMs;
    this.timer = clock.after(delayMs, () => void this.attempt(purge));
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.wake();
  }

  /** Never rejects. */
  private async attempt(stored: StoredPurge): Promise<void> {
    const { streamObserver, onFatal } = this.options;
    this.processedBytes = 0;
    try {
      await this.purge(stored);
      this.problem = '';
      this.pendingSinceMs = undefined;
      this.processedBytes = 0;
    } catch (error) {
      if (this.isStopped) return;
      if (!(error instanceof FlotillaError) || error.code === 'INTERNAL') return onFatal(error);
      if (error.message !== this.problem) streamObserver?.erasure?.purgeDelayed(error);
      this.problem = error.message;
    }
    this.isBusy = false;
    this.onTurn();
  }

  /** The events stay hidden until the last step, so a crash or a failure at any point exposes nothing. */
  private async purge(stored: StoredPurge): Promise<void> {
    const { group, budget, streamObserver } = this.options;
    const erased = await this.hidden.current();
    if (erased === undefined) return await this.checkBlanks();
    const { through } = erased;
    const pacing: PurgePacing = {
      slices: budget.slices,
      step: (run) => budget.purges.run(() => this.pace(0).then(run)),
      pace: (bytes) => this.pace(bytes),
    };
    await stored.purgeLog(recordPurgeOf(erased), pacing);
    await this.checkBlanks();
    group.evictThrough(through);
    await this.index.purge({ through, counters: [...erased.counters.ranges()] });
    await this.pace(0);
    const isVoter = group.members.isAdmitted && group.membership.voters.includes(group.self);
    for (const path of await stored.deleteCopies(through, isVoter)) streamObserver?.erasure?.copyDeleted(path);
    await this.pace(0);
    await stored.finish(through);
    this.hidden.purged(through);
    streamObserver?.erasure?.purged(through);
  }

  /** The replica keeps running, because the same fault may have affected every other copy. */
  private async checkBlanks(): Promise<void> {
    const unlisted = await this.blanks.takeUnlisted();
    if (unlisted.length > 0) this.options.streamObserver?.erasure?.eventsLost(unlisted);
  }

  private async pace(bytes: number): Promise<void> {
    this.processedBytes += bytes;
    if (bytes > 0 && !this.isStopped)
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        this.timer = this.options.clock.after((1000 * bytes) / LIMITS.purgeBytesPerSecond, resolve);
      });
    if (this.isStopped) throw new FlotillaError('SHUTTING_DOWN', 'the replica has stopped');
  }
}
