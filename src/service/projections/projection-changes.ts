/** The calls that change which events a projection handles next. */

import { FlotillaError, invalidArgument, LIMITS, partialHistoryError } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { checkProjectionName, formatEventId, parseEventId } from '../../event/index.ts';
import {
  type Coverage,
  checkpointCounter,
  type FilterOrigin,
  type Projection,
  type StoredFilter,
} from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import { originOf } from '../auth/filter-origin.ts';
import { addedNamespaces, filterToStore, grownFilter, isSameFilter } from '../auth/stored-filter.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { eventAt, noSuchEvent, startPosition } from '../read/read-position.ts';
import { findProjection, permittedFilter } from './projection-access.ts';
import { ConcurrentChange, retryingConflicts } from './projection-conflicts.ts';
import { missedEventOf, revised } from './projection-growth.ts';
import type { ResetProjectionRequest } from './projection-requests.ts';
import type { LeaseContext } from './projection-status.ts';

type Origin = Pick<Projection, 'limitedTo'>;

export async function reset(context: StreamContext, request: ResetProjectionRequest): Promise<void> {
  const { stream, scope } = context;
  const { name, startAfter, usesStreamHistory = false } = request;
  const allowPartial = request.allowPartial || (usesStreamHistory && stream.state.settings?.history === 'partial');
  checkProjectionName(name, 'name');
  const given = request.filter && permittedFilter(request.filter, scope);
  const isNew = given !== undefined && stream.projections.get(name) === undefined;
  const find = (): Projection | undefined => (isNew ? undefined : findProjection(stream, name, scope));
  find();
  const id = startAfter === '' ? undefined : parseEventId(startAfter, 'start_after');
  if (id !== undefined) await startPosition(stream, { id, included: false, field: 'start_after' });
  else if (stream.first.firstCounter > 1 && !allowPartial)
    throw partialHistoryError(`a rebuild of projection "${name}" would be incomplete`);
  const found = find();
  const terms = (request.growFilter && found && given && grownFilter(found.filter, given)) || given;
  const wanted = terms && (await filterToStore(stream, { ...terms, skipDotted: given?.skipDotted }, found?.filter));
  const generation = await begin(context, found, {
    name,
    filter: wanted ?? findProjection(stream, name, scope).filter,
    pending: id === undefined ? 'rebuild' : 'seek',
    checkpoint: id === undefined ? '' : formatEventId(id),
    isComplete: !allowPartial,
    ...originAfter(context, found, wanted),
    ...(given && (found === undefined || request.growFilter) && { grows: request.growFilter ?? false }),
  });
  if (findProjection(stream, name, scope).generation < generation) throw new ConcurrentChange(name);
}

/**
 * Returns the `limitedTo` restrictions to store with the filter. A restricted caller that resubmits the stored filter
 * does not count as choosing it.
 */
function originAfter({ scope }: StreamContext, found?: Projection, wanted?: StoredFilter): Origin {
  const choosesFilter =
    found === undefined || (wanted !== undefined && (scope === undefined || !isSameFilter(wanted, found.filter)));
  return choosesFilter ? originOf(scope) : originIn(found);
}

function originIn({ limitedTo }: Origin): Origin {
  return limitedTo === undefined ? {} : { limitedTo };
}

interface Beginning extends Pick<Projection, 'name' | 'filter' | 'pending' | 'checkpoint'>, FilterOrigin {
  readonly isComplete: boolean;
}

/** Proposes a new generation. Returns its log index, which is the generation number if the change took effect. */
export async function begin(
  { stream }: StreamContext,
  found: Projection | undefined,
  { isComplete, ...start }: Beginning,
): Promise<number> {
  const { name, pending, checkpoint } = start;
  requireRoom(stream, name);
  const build = { from: stream.first.firstCounter - 1, to: stream.state.lastCounter, isComplete };
  const tracking = pending === 'seek' ? keptBySeek(stream, found, checkpoint) : { build };
  const fixed = { action: 'begin', incarnation: stream.group.incarnation, epoch: found?.epoch ?? 0 } as const;
  const exactAfter = pending === 'seek' ? stream.state.lastCounter : 0;
  const coverage = revised(found, { exactAfter });
  const index = await stream.projections.change({ ...fixed, ...start, ...tracking, coverage });
  requireRoom(stream, name);
  const begun = stream.projections.get(name);
  if (begun?.generation === index) stream.projectionMonitor.moved(begun);
  return index;
}

/**
 * Returns the fields that survive a seek. Seeking back over a skipped event removes it from `skipped`, so that it is
 * delivered again. For a new projection, no checkpoint from an earlier generation is valid.
 */
function keptBySeek(
  { state }: Stream,
  found: Projection | undefined,
  checkpoint: string,
): Pick<Projection, 'base' | 'build' | 'skipped'> {
  if (found === undefined) return { base: state.appliedIndex + 1 };
  const { build, skipped = [] } = found;
  // Invalidate the database's backups after a replay, because one taken during it has events after its checkpoint.
  const base = found.coverage?.replay === undefined ? (found.base ?? found.generation) : state.appliedIndex + 1;
  const kept = skipped.filter((id) => id <= checkpoint || id > found.checkpoint);
  return { base, ...(build && { build }), ...(kept.length > 0 && { skipped: kept }) };
}

function requireRoom({ projections, state }: Stream, name: string): void {
  if (state.projections.length < LIMITS.projections || projections.get(name) !== undefined) return;
  const message = `the stream has reached its limit of ${LIMITS.projections} projections; delete one first`;
  throw new FlotillaError('LIMIT_REACHED', message);
}

export async function skip(context: StreamContext, request: proto.SkipProjectionEventRequest): Promise<string> {
  const { name, failure } = findProjection(context.stream, request.name, context.scope);
  const given = request.eventId || (failure?.eventId ?? '');
  if (given === '') {
    const why = failure === undefined ? 'is not failing' : 'has not traced its failure to one event';
    throw invalidArgument(`event_id: is required, because projection "${name}" ${why}`);
  }
  // The event is chosen only once, because another one may be failing by the time of a retry.
  return await retryingConflicts(skipEvent)(context, { ...request, eventId: given });
}

async function skipEvent({ stream, scope }: StreamContext, request: proto.SkipProjectionEventRequest): Promise<string> {
  const find = (): Projection => findProjection(stream, request.name, scope);
  const { name, filter } = find();
  const event = await eventAt(stream, parseEventId(request.eventId, 'event_id'), 'event_id');
  const id = formatEventId(event.id);
  if (scope?.matches(event.namespace) === false) throw noSuchEvent(event.id, 'event_id');
  if (!(await stream.projectionMonitor.matches(filter, event)))
    throw invalidArgument(`event_id: event ${id} does not match the filter of projection "${name}"`);
  const found = find();
  const { epoch, checkpoint, idle, skipped: before = [] } = found;
  if (before.includes(id)) return id;
  if (id <= checkpoint) throw invalidArgument(`event_id: projection "${name}" has already handled event ${id}`);
  if (before.filter((each) => each > checkpoint).length >= LIMITS.projectionSkips)
    throw new FlotillaError(
      'LIMIT_REACHED',
      `projection "${name}" has ${LIMITS.projectionSkips} skipped events ahead of it; run it, or seek past them`,
    );
  const skipped = [...before, id].sort().slice(-LIMITS.projectionSkips);
  const kept = { filter: found.filter, ...originIn(found), ...(idle && { idle }) };
  await stream.projections.change({ action: 'select', name, epoch, skipped, ...kept });
  if (find().skipped?.includes(id) !== true) throw new ConcurrentChange(name);
  return id;
}

export async function setFilter(context: StreamContext, request: proto.SetProjectionFilterRequest): Promise<void> {
  const { stream, scope } = context;
  const found = findProjection(stream, request.name, scope);
  if (request.filter === undefined) throw invalidArgument('filter: is required');
  const wanted = await filterToStore(stream, permittedFilter(request.filter, scope), found.filter);
  const hasSameMarks = wanted.skipDotted === found.filter.skipDotted && wanted.guardsDots === found.filter.guardsDots;
  if (!hasSameMarks || !isSameFilter(wanted, found.filter))
    await changeFilter(context, found, wanted, { origin: originAfter(context, found, wanted) });
}

/**
 * Replaces the filter and keeps the checkpoint. A missed event is stored in the same record, so that no caller sees the
 * wider filter without it.
 */
export async function changeFilter(
  { stream }: StreamContext,
  found: Projection,
  filter: StoredFilter,
  {
    origin = originIn(found),
    wanted = found.coverage?.wanted,
  }: { readonly origin?: Origin } & Pick<Coverage, 'wanted'>,
): Promise<void> {
  const { name, epoch, skipped, idle, checkpoint } = found;
  const previous = found.growth?.previous ?? found.filter;
  const { missed: known, ...unsearched } = found;
  const added = await missedEventOf(stream, { ...unsearched, filter, growth: { previous, checked: 0 } });
  const [missed] = [known, added].sort();
  const growth = { previous, checked: checkpointCounter(checkpoint) };
  // Cancel a requested replay if the filter gains namespaces, because the request covers only the events
  // missed until then.
  const coverage = revised(found, {
    ...found.coverage,
    wanted: wanted === 'requested' && addedNamespaces(found.filter, filter) ? undefined : wanted,
  });
  const { projections, first } = stream;
  // `idle` is a range known to contain no matching events, but only for the old filter. Keep only the part that
  // retention has already removed.
  const removed = idle && { idle: { after: idle.after, through: Math.min(idle.through, first.firstCounter - 1) } };
  await projections.change({
    action: 'select',
    name,
    epoch,
    filter,
    ...origin,
    ...(skipped && { skipped }),
    ...removed,
    ...(missed && { missed }),
    growth,
    coverage,
  });
  const changed = projections.get(name);
  if (changed === undefined || !isSameFilter(changed.filter, filter)) throw new ConcurrentChange(name);
}

export async function remove(context: LeaseContext, { name }: proto.DeleteProjectionRequest): Promise<void> {
  const { stream, scope, leases } = context;
  await leases.checkOwners([findProjection(stream, name, scope)]);
  const found = findProjection(stream, name, scope);
  if (leases.isLeased(found)) stream.projections.keepRemnant(found);
  const index = await stream.projections.change({ action: 'delete', name, epoch: found.epoch });
  if ((stream.projections.get(name)?.generation ?? index) < index) throw new ConcurrentChange(name);
}
