import { CounterSet, LIMITS } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { DEFAULT_GLOB, parseEventId } from '../../src/event/index.ts';
import {
  countUnusedErasures,
  type ExportedErasure,
  lastUnsearched,
  listedCounters,
} from '../../src/state-machines/stream/index.ts';
import { warnOfUnusedErasures } from '../data/erasure-file.ts';
import { warn } from '../io/output.ts';
import { SYSTEM_GLOBS } from './system-globs.ts';

/**
 * Finds the ids of the events that a list erases but the stream still serves, in groups that fit one selector. A list
 * has only counters, so this reads the stream.
 */
export async function findListed(client: FlotillaClient, list: readonly ExportedErasure[]): Promise<string[][]> {
  const stream = await client.stream();
  warnOfUnusedErasures(countUnusedErasures([stream], list));
  const listed = listedCounters(stream, list);
  const erased = listedCounters(stream, await Array.fromAsync(client.exportErasures()));
  const first = stream.firstId ? parseEventId(stream.firstId, 'firstId').counter : stream.nextCounter;
  const unsearched = Math.min(lastUnsearched(stream, list), stream.nextCounter - 1);
  if (unsearched >= first)
    warn(`a listed erasure did not search events ${first} to ${unsearched}, which had expired; repeat your erasures`);
  const retainedIn = (set: CounterSet): number => set.countBetween(first, stream.nextCounter - 1);
  const expected = retainedIn(CounterSet.union([listed, erased])) - retainedIn(erased);
  if (expected === 0) return [];

  const ids: string[] = [];
  for await (const event of client.read({ glob: [DEFAULT_GLOB, ...SYSTEM_GLOBS] })) {
    if (listed.has(event.counter)) ids.push(event.id);
    if (event.counter >= listed.last) break;
  }
  if (ids.length < expected)
    warn(
      `could not read ${expected - ids.length} of the listed events; check that this account may read all namespaces`,
    );
  const groups: string[][] = [];
  while (ids.length > 0) groups.push(ids.splice(0, LIMITS.erasureIds));
  return groups;
}
