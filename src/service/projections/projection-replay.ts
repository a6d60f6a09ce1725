/*
 * A replay is a seek to the first missed event, after which instances leave out the events that the ledger lists as
 * settled. The ordinary checkpoint therefore makes it resumable and exactly once.
 */
import { FlotillaError, LIMITS } from '../../base/index.ts';
import { compileStoredFilter, filterToProto, type proto } from '../../codecs/index.ts';
import { compileNamespaces, type Event, Ordering, patternsOf } from '../../event/index.ts';
import {
  type Coverage,
  checkpointCounter,
  isReplaying,
  type Projection,
  withEntries,
  withMissedDropped,
} from '../../state-machines/stream/index.ts';
import { outcomesIn, type Stream } from '../../stream/index.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { findProjection } from './projection-access.ts';
import { checkpointThrough } from './projection-checkpoints.ts';
import { ConcurrentChange } from './projection-conflicts.ts';
import { compactedAt, coverageAt, missedEventOf, passedBy, revised } from './projection-growth.ts';

/** Requests a replay of the missed events, or drops them. Does nothing if there are none. */
export async function resolveMissed({ stream, scope }: StreamContext, name: string, isReplay: boolean): Promise<void> {
  const found = findProjection(stream, name, scope);
  const missed = await missedEventOf(stream, found);
  if (missed === undefined) return;
  const { epoch, filter, limitedTo, skipped, idle, checkpoint } = found;
  const current = coverageAt(stream, found, checkpoint, true);
  const obstacle = isReplay ? obstacleTo(stream, found, current, missed) : undefined;
  if (obstacle !== undefined) throw obstacle;
  const dropped = withMissedDropped(current.ledger);
  // Omit `until` to prevent compaction while a filter change is pending. Until the next commit records that
  // change, compaction would remove the entries that mark the missed events as dropped.
  const ledger = found.growth === undefined || isReplaying(found) ? dropped : { entries: dropped.entries };
  const coverage = isReplay
    ? revised(found, { ...found.coverage, wanted: 'requested' })
    : compactedAt(found, { ...current, wanted: undefined, ledger }, checkpoint);
  const kept = { ...(limitedTo && { limitedTo }), ...(skipped && { skipped }), ...(idle && { idle }) };
  const index = await stream.projections.change({
    action: 'select',
    name,
    epoch,
    filter,
    coverage,
    ...kept,
    ...(isReplay && { missed }),
  });
  if (stream.projections.get(name)?.epoch !== index) throw new ConcurrentChange(name);
}

function obstacleTo(
  { first }: Stream,
  { name, known }: Projection,
  coverage: Coverage,
  missed: string,
): FlotillaError | undefined {
  const { exactAfter = known?.since ?? Number.POSITIVE_INFINITY } = coverage;
  const remedy = 'rebuild it, or drop the missed events';
  if (checkpointCounter(missed) < first.firstCounter)
    return new FlotillaError(
      'POSITION_REMOVED',
      `retention has removed events that projection "${name}" missed; ${remedy}`,
    );
  if (checkpointCounter(missed) > exactAfter) return undefined;
  return new FlotillaError(
    'POSITION_MISMATCH',
    `projection "${name}" has no record of which events it handled before its last seek, restore or upgrade; ${remedy}`,
  );
}

export function changesCoverage({ growth, coverage, checkpoint: current }: Projection, checkpoint: string): boolean {
  const { wanted, ledger, replay } = coverage ?? {};
  if (checkpointCounter(checkpoint) < checkpointCounter(current) && (ledger ?? replay) !== undefined) return true;
  return (
    (growth ?? wanted) !== undefined || checkpointCounter(checkpoint) >= (ledger?.until ?? Number.POSITIVE_INFINITY)
  );
}

/** Commits a checkpoint, or starts a replay instead. Either is one record, so a repeated request cannot do both. */
export async function commitWithCoverage(
  stream: Stream,
  projection: Projection,
  {
    checkpoint,
    reached,
    startsReplay,
  }: { readonly checkpoint: string; readonly reached: string; readonly startsReplay: boolean },
): Promise<void> {
  const { missed } = projection;
  let coverage = coverageAt(stream, projection, reached, missed !== undefined);
  // Discard the ledger if the checkpoint moves back. The application's database was then restored from a
  // backup, which the ledger does not describe.
  if (checkpointCounter(checkpoint) < checkpointCounter(projection.checkpoint) && !isReplaying(projection))
    coverage = revised(projection, { exactAfter: stream.state.lastCounter });
  if (startsReplay && (await startReplay(stream, projection, coverage, reached))) return;
  if (startsReplay || missed === undefined) coverage = { ...coverage, wanted: undefined };
  await stream.checkpoints.commit(projection, checkpoint, {
    coverage: compactedAt(projection, coverage, checkpoint),
    ...(missed && { missed }),
  });
}

/** Starts the wanted replay from an instance's first checkpoint. Returns false if it is not safe, or not needed. */
async function startReplay(
  stream: Stream,
  projection: Projection,
  coverage: Coverage,
  reached: string,
): Promise<boolean> {
  const { name, epoch, filter, limitedTo, skipped, build } = projection;
  const through = passedBy(projection, reached);
  const first = await firstToReplay(stream, projection, coverage, through);
  if (first === undefined) return false;
  const position = Math.min(first - 1, checkpointCounter(reached));
  const handled = {
    outcome: 'settled',
    patterns: patternsOf(filter),
    ranges: [[0, checkpointCounter(reached)]],
  } as const;
  const replay = { through, isAutomatic: coverage.wanted !== 'requested' };
  await stream.projections.change({
    action: 'begin',
    name,
    epoch,
    filter,
    incarnation: stream.group.incarnation,
    pending: 'seek',
    checkpoint: await checkpointThrough(stream, position),
    // Invalidate earlier backups of the application's database, because they lack the replayed events.
    base: stream.state.appliedIndex + 1,
    coverage: { ...coverage, wanted: undefined, replay, ledger: withEntries(coverage.ledger, [handled, 'reopen']) },
    ...(limitedTo && { limitedTo }),
    ...(skipped && { skipped }),
    ...(build && { build }),
  });
  return true;
}

/** A counter that no missed event precedes. */
async function firstToReplay(
  stream: Stream,
  projection: Projection,
  coverage: Coverage,
  last: number,
): Promise<number | undefined> {
  const { filter, missed } = projection;
  const { wanted, ledger } = coverage;
  if (wanted === undefined || missed === undefined || obstacleTo(stream, projection, coverage, missed))
    return undefined;
  const first = checkpointCounter(missed);
  if (wanted === 'requested') return first;
  const outcomeOf = outcomesIn(ledger);
  const ordering = new Ordering(wanted.orderBy);
  const newKinds = compileNamespaces({ templates: wanted.templates, matchDotted: true });
  const keys = new Set<string>();
  const isUnsafe = (event: Event): boolean => {
    if (outcomeOf(event) !== 'missed') return keys.has(ordering.keyOf(event));
    return keys.add(ordering.keyOf(event)).size > LIMITS.groupEvents || !newKinds.matches(event.namespace);
  };
  const unsafe = await stream.consumers.passed.findFirst(
    compileStoredFilter(filter),
    [first, last],
    LIMITS.replayCheckMs,
    isUnsafe,
  );
  return unsafe.first > last ? first : undefined;
}

/** The spans are only for the active instance. */
export function replayStatusOf(projection: Projection, isActive: boolean): proto.ProjectionReplay | undefined {
  const { growth, coverage } = projection;
  const { wanted, replay, ledger } = coverage ?? {};
  if ((growth ?? wanted ?? replay) === undefined) return undefined;
  const entries = (isActive && isReplaying(projection) && ledger?.entries) || [];
  return {
    isWanted: wanted !== undefined,
    needsStart: (growth ?? wanted) !== undefined,
    through: replay?.through ?? 0,
    isAutomatic: replay?.isAutomatic ?? false,
    spans: entries.map((entry) => {
      if (entry === 'reopen') return { outcome: entry, through: 0, namespaces: undefined, except: undefined };
      const [namespaces, except] = [entry.patterns, entry.except].map(
        (each) => each && filterToProto({ exclude: [], types: [], where: [], ...each }),
      );
      return { outcome: entry.outcome, through: entry.ranges.at(-1)?.[1] ?? 0, namespaces, except };
    }),
  };
}
