import { FlotillaError, firstWhere, LIMITS } from '../../base/index.js';
import { type ConsumerGroup, groupCommand, isIn } from '../../machine/stream/index.js';
import { firstOf } from '../base/stream-group.js';
import { parkedNamespaces } from './parked.js';
import { type CountedLog, scanToCount } from './tally.js';

/** Returns the counter, at most `wanted`, before which no consumer group has too many waiting jobs to drop at once. */
export function limitExpiringJobs({ group }: CountedLog, wanted: number): number {
  const { firstCounter } = firstOf(group);
  let firstKept = wanted;
  for (const state of group.state.machine.groups.all()) {
    if (firstKept - Math.max(firstCounter, state.position + 1) <= LIMITS.expiringJobs) continue;
    const retained = firstWhere(state.failed, ([counter]) => counter >= firstCounter);
    firstKept = Math.min(firstKept, state.failed[retained + LIMITS.expiringJobs]?.[0] ?? firstKept);
  }
  return firstKept;
}

/**
 * Commits the counters of the replayed copies before `wanted`, because the state's ranges do not reveal how many jobs a
 * removal loses. Returns the counter before which all are recorded, which is lower than `wanted` if there are many.
 */
export async function recordExpiringReplays(log: CountedLog, wanted: number): Promise<number> {
  const { group } = log;
  let firstKept = wanted;
  for (const state of group.state.machine.groups.all()) {
    if (!state.replays.some(([first]) => first < firstKept)) continue;
    const copies = await replayedCopies(log, state, firstKept);
    firstKept = copies[LIMITS.expiringReplays] ?? firstKept;
    const recorded = new Set(state.expiring);
    const expiring = copies.filter((copy) => copy < firstKept && !recorded.has(copy));
    if (expiring.length > 0)
      await group.execute(groupCommand(group.self, { action: 'set', name: state.name, expiring }));
  }
  return firstKept;
}

async function replayedCopies(log: CountedLog, { name, replays }: ConsumerGroup, firstKept: number): Promise<number[]> {
  const copies: number[] = [];
  const range = [replays[0]?.[0] ?? firstKept, Math.min(replays.at(-1)?.[1] ?? 0, firstKept - 1)] as const;
  try {
    await scanToCount(log, { namespaces: parkedNamespaces(name) }, range, ({ events }) => {
      for (const { id } of events) if (isIn(replays, id.counter)) copies.push(id.counter);
      return copies.length <= LIMITS.expiringReplays;
    });
  } catch (error) {
    // Retention must free the disk even if the log cannot be searched.
    if (!(error instanceof FlotillaError)) throw error;
  }
  return copies;
}
