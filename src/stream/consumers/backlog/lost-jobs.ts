import { FlotillaError, LIMITS } from '../../../base/index.ts';
import { formatEventId } from '../../../event/index.ts';
import type { ConsumerGroup } from '../../../state-machines/stream/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import { type CountedLog, overlap, scanToCount } from '../base/tally.ts';
import { jobIdOf, unfinishedFilters, unfinishedSets } from './unfinished-events.ts';

/** The unfinished jobs of one consumer group or webhook that a removal would delete. */
export interface LostJobs {
  readonly group: string;
  readonly count: number;
  /** If false, `count` is a lower bound. */
  readonly isComplete: boolean;
  readonly ids: string[];
}

const NAMED_JOBS = 5;

/** Finds the unfinished jobs before `firstKept`. The groups in `moved` would save their parked copies first. */
export async function lostJobs(log: CountedLog, firstKept: number, moved: readonly string[]): Promise<LostJobs[]> {
  const losses: LostJobs[] = [];
  for (const state of log.group.state.machine.groups.all()) {
    const loss = await lossOf(log, state, firstKept - 1, moved.includes(state.name));
    if (loss.count > 0) losses.push(loss);
  }
  // A scan ends early on a follower.
  if (log.group.role !== 'leader') throw new FlotillaError('NOT_LEADER', 'the leader changed; nothing was changed');
  return losses;
}

async function lossOf(log: CountedLog, state: ConsumerGroup, last: number, keepsParked: boolean): Promise<LostJobs> {
  const { firstCounter } = firstOf(log.group);
  const filters = unfinishedFilters(state);
  const ids: string[] = [];
  let count = 0;
  for (const [kind, set] of last < firstCounter ? [] : unfinishedSets(state, firstCounter, last)) {
    const range = overlap(set.extent, [firstCounter, last]);
    if (range === undefined || (kind === 'parked' && keepsParked) || count >= LIMITS.releasedJobs) continue;
    await scanToCount(log, filters[kind], range, ({ events }) => {
      const jobs = events.filter((event) => set.has(event));
      count += jobs.length;
      ids.push(...jobs.slice(0, NAMED_JOBS - ids.length).map((job) => formatEventId(jobIdOf(kind, job))));
      return count < LIMITS.releasedJobs;
    });
  }
  return { group: state.name, count, isComplete: count < LIMITS.releasedJobs, ids };
}
