/**
 * The jobs of a consumer group that are running while retention removes their events. They can still succeed, so the
 * removal does not count them as skipped. The runner does that later, for each one whose lease ends otherwise.
 *
 * Suppose that retention removes the events before 10, while job 7 is running and job 8 is waiting:
 *
 * 1. `Removals` calls `beginRemoval(10, [7])`. Deliveries pause, because job 8 is about to be counted as skipped and
 *    so must not start.
 * 2. It counts job 8, commits the removal, and disposes of the result of `beginRemoval`. The replicated state now
 *    lists job 7 as `expiring`. Had the removal failed, the disposal would end the pause and forget job 7.
 * 3. The runner drops job 8 from its queue, which ends the pause.
 * 4. The handler of job 7 fails, and the runner calls `leaseEnded`. There is no event to redeliver, so the job is lost.
 * 5. `takeEnded` returns job 7, and the runner commits that: the job leaves `expiring`, and counts as skipped.
 *
 * Step 4 can also come before step 2. `takeEnded` then holds the job back until the removal has been applied, so the
 * runner calls it after both steps 3 and 4. If the runner stops before step 4, the next one calls `loseLeases`.
 *
 * A job is identified by its `OpenEvent.key`. That is the counter of the event which retention must keep for the job:
 * its own, or for a replay that of its last parked copy.
 */
import type { OpenEvent } from './open-event.ts';

export class ExpiringJobs {
  private readonly firstRetained: () => number;
  /** Jobs before this counter are counted as skipped, or are about to be. */
  private countedBefore = 0;
  private readonly jobs = new Map<number, 'running' | 'settled' | 'lost'>();

  /** `firstRetained` returns the counter of the stream's first event. */
  constructor(firstRetained: () => number) {
    this.firstRetained = firstRetained;
  }

  /** Whether deliveries must pause, because a runner that holds the events from this counter on has counted jobs. */
  pauses(firstHeld: number): boolean {
    return firstHeld < this.countedBefore;
  }

  /** Dispose of the result when the removal has been applied or has failed. */
  beginRemoval(countedBefore: number, running: readonly number[]): Disposable {
    this.countedBefore = countedBefore;
    for (const counter of running) this.jobs.set(counter, 'running');
    return { [Symbol.dispose]: () => this.forgetRetained() };
  }

  /** No lease outlasts its runner, so a new runner reports those of the state's `expiring` and all others as lost. */
  loseLeases(listed: readonly number[]): void {
    for (const counter of [...listed, ...this.jobs.keys()])
      if (this.jobs.get(counter) !== 'settled') this.jobs.set(counter, 'lost');
  }

  /** Returns whether the job is one of these. */
  leaseEnded({ key, isErased, isCancelled }: OpenEvent, isSettled: boolean): boolean {
    if (this.jobs.size === 0 || this.jobs.get(key) !== 'running') return false;
    this.jobs.set(key, isSettled || isErased || isCancelled ? 'settled' : 'lost');
    return true;
  }

  /** Returns the removed jobs whose leases have ended, each one once, and the number of those that are lost. */
  takeEnded(): { readonly expired: number[]; readonly skipped: number } {
    const first = this.firstRetained();
    const ended = [...this.jobs].filter(([counter, outcome]) => counter < first && outcome !== 'running');
    for (const [counter] of ended) this.jobs.delete(counter);
    return {
      expired: ended.map(([counter]) => counter),
      skipped: ended.filter(([, outcome]) => outcome === 'lost').length,
    };
  }

  /** The jobs of events that a failed removal has left are ordinary jobs again. */
  private forgetRetained(): void {
    const first = this.firstRetained();
    this.countedBefore = Math.min(this.countedBefore, first);
    for (const counter of this.jobs.keys()) if (counter >= first) this.jobs.delete(counter);
  }
}
