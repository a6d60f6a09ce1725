import { LIMITS } from '../../../base/index.ts';
import type { JobMap, OpenEvent } from './open-event.ts';

/**
 * Finds the events in a consumer group's memory by `OpenEvent.jobCounter`. An entry in a large map costs more than all
 * other work for a delivery, so the map exists only while jobs are being looked up.
 */
export class JobIndex {
  private readonly all: () => Iterable<OpenEvent>;
  private byJob: JobMap | undefined;
  /** The number of events added since the last lookup. */
  private added = 0;

  constructor(all: () => Iterable<OpenEvent>) {
    this.all = all;
  }

  /** A job has several events if it was replayed, or is carried. */
  find(jobCounters: Iterable<number>): OpenEvent[] {
    this.added = 0;
    if (this.byJob === undefined) {
      this.byJob = new Map();
      for (const open of this.all()) open.listIn(this.byJob);
    }
    const { byJob } = this;
    return [...new Set(jobCounters)].flatMap((each) => byJob.get(each) ?? []);
  }

  /** A closed event removes itself. */
  add(events: readonly OpenEvent[]): void {
    if (this.byJob === undefined) return;
    this.added += events.length;
    // By now, maintaining the map has cost as much as building it again would.
    if (this.added > Math.max(this.byJob.size, LIMITS.groupEvents)) this.clear();
    else for (const open of events) open.listIn(this.byJob);
  }

  /** Call when events leave the memory without being closed. */
  clear(): void {
    this.byJob?.clear();
    this.byJob = undefined;
  }
}
