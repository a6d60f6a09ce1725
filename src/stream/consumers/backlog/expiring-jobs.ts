import { FlotillaError, firstWhere, LIMITS } from '../../../base/index.ts';
import { Ordering, parkedEventOf } from '../../../event/index.ts';
import { type ConsumerGroup, groupCommand, isIn, type ParkedLoss } from '../../../state-machines/stream/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import { parkedNamespaces } from '../base/parked.ts';
import { type CountedLog, scanToCount } from '../base/tally.ts';
import { parkedEvents } from './backlog.ts';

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

/**
 * Commits how many parked events each consumer group loses by a removal. The loss takes effect with the removal, so it
 * is counted once even if the leader changes in between.
 */
export async function recordExpiringParked(log: CountedLog, firstKept: number, atMs: number): Promise<void> {
  const { group } = log;
  for (const state of group.state.machine.groups.all()) {
    if (state.parked === 0 && state.plannedLoss === undefined) continue;
    const plannedLoss = { firstKept, atMs, ...(await countParked(log, state, firstKept - 1)) };
    if (plannedLoss.count > 0 || state.plannedLoss !== undefined)
      await group.execute(groupCommand(group.self, { action: 'set', name: state.name, plannedLoss }));
  }
}

async function countParked(log: CountedLog, state: ConsumerGroup, last: number): Promise<Omit<ParkedLoss, 'atMs'>> {
  const { order, orderBy, holdOnPark } = state.settings;
  const set = parkedEvents(state, firstOf(log.group).firstCounter, last);
  const ordering = new Ordering(orderBy);
  const keys = new Set<string>();
  let count = 0;
  const [first] = set.extent[0] ?? [];
  if (first === undefined) return { count, keys: 0 };
  try {
    await scanToCount(log, { namespaces: parkedNamespaces(state.name) }, [first, last], ({ events }) => {
      for (const copy of events.filter((each) => set.has(each))) {
        count++;
        if (holdOnPark && keys.size < LIMITS.parkedHolds)
          keys.add(order === 'all' ? '' : ordering.keyOf(parkedEventOf(copy).event));
      }
      return true;
    });
  } catch (error) {
    if (!(error instanceof FlotillaError)) throw error;
    // Retention must free the disk even if the log cannot be searched. The count can then be too high, but not too low.
    count = Math.min(state.parked, log.group.state.machine.ancestry.count(first, last));
  }
  return { count, keys: keys.size };
}
