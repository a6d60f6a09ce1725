import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.js';
import { checkProjectionName, formatEventId, parseEventId } from '../../event/index.js';
import type { Projection, StoredFilter } from '../../machine/stream/index.js';
import { OPERATIONS } from '../../operations/index.js';
import type { Stream } from '../../stream/index.js';
import type { proto } from '../../wire/index.js';
import { namespacesFor, uncounted } from '../auth/authorize.js';
import { narrower, originOf, requireAdoptable } from '../auth/filter-origin.js';
import { startPosition } from '../read/read-position.js';
import type { Call, Dispatcher, StreamContext } from '../routing/dispatcher.js';
import { findProjection, isVisible, permittedFilter, requireWhole } from './projection-access.js';
import { type LeaseOptions, Leases } from './projection-leases.js';

/** A projection as the leader sees it: `instance` is empty if the lease has expired. */
export interface ProjectionStatus extends Omit<Projection, 'owner' | 'limitedTo'> {
  readonly endCounter: number;
}

/** The context of one call on the stream's leader. */
interface LeaseContext extends StreamContext {
  readonly leases: Leases;
}

/** Leases and checkpoints of projections. See proto/flotilla/v1/projection_service.proto. */
export class ProjectionUseCases {
  readonly acquire: Call<proto.AcquireProjectionRequest, ProjectionStatus>;
  readonly update: Call<proto.UpdateProjectionRequest, ProjectionStatus>;
  readonly show: Call<proto.GetProjectionRequest, ProjectionStatus>;
  readonly list: Call<proto.ListProjectionsRequest, ProjectionStatus[]>;
  readonly reset: Call<proto.ResetProjectionRequest, void>;
  readonly delete: Call<proto.DeleteProjectionRequest, void>;

  constructor(dispatcher: Dispatcher, options: LeaseOptions) {
    const withLeases =
      <Request, Response>(run: (context: LeaseContext, request: Request) => Promise<Response>) =>
      (context: StreamContext, request: Request) =>
        run({ leases: new Leases(context.stream, context.caller, options), ...context }, request);
    this.acquire = dispatcher.register(OPERATIONS.acquireProjection, withLeases(acquire));
    this.update = dispatcher.register(OPERATIONS.updateProjection, withLeases(update));
    this.show = dispatcher.register(OPERATIONS.getProjection, withLeases(show));
    this.list = dispatcher.register(OPERATIONS.listProjections, withLeases(list));
    this.reset = dispatcher.register(OPERATIONS.resetProjection, reset);
    this.delete = dispatcher.register(OPERATIONS.deleteProjection, remove);
  }
}

async function acquire(context: LeaseContext, request: proto.AcquireProjectionRequest): Promise<ProjectionStatus> {
  const { stream, caller, scope, leases, view } = context;
  const { name, instance, leaseMs } = request;
  const { projections } = stream;
  checkProjectionName(name, 'name');
  checkProjectionName(instance, 'instance');
  if (!(leaseMs >= LIMITS.projectionLeaseMsMin && leaseMs <= LIMITS.projectionLeaseMsMax))
    throw invalidArgument(`lease_ms: must be from ${LIMITS.projectionLeaseMsMin} to ${LIMITS.projectionLeaseMsMax}`);
  const readable = namespacesFor(uncounted(caller), 'read', request.stream);
  const wanted = request.filter && permittedFilter(request.filter, scope);
  const reach = narrower(scope, readable);
  const existing = projections.get(name);
  // A projection that the caller cannot read fails this check like a missing one.
  if (request.create && (existing === undefined || !isVisible(existing, readable))) {
    const filter = wanted ?? permittedFilter({}, scope);
    requireWhole(filter, readable);
    if (existing === undefined)
      await begin(stream, { name, epoch: 0, filter, pending: 'create', checkpoint: '', ...originOf(reach, view) });
  }
  const find = (): Projection => findProjection(stream, name, scope, readable);
  await leases.checkOwners([find()]);
  const found = find();
  if (wanted === undefined) requireAdoptable(`projection "${found.name}"`, found, reach, 'rebuild it with another');
  requireResumable(stream, found, wanted);
  const isOwn = leases.isOwn(found, instance);
  if (isOwn) leases.renew(found);
  if (isOwn || !leases.isLeased(found)) await leases.assign(found, instance, leaseMs);
  const acquired = find();
  // A concurrent reset may have replaced the filter.
  if (acquired.generation !== found.generation) throw changedConcurrently(name);
  return statusFor(context, acquired, instance);
}

function requireResumable(stream: Stream, { name, filter, incarnation }: Projection, wanted?: StoredFilter): void {
  if (wanted !== undefined && canonical(wanted) !== canonical(filter))
    throw new FlotillaError(
      'ALREADY_EXISTS',
      `projection "${name}" already exists with a different filter; rebuild it, or choose another name`,
    );
  if (incarnation !== stream.group.incarnation)
    throw new FlotillaError(
      'POSITION_MISMATCH',
      `the stream was restored or recovered, so projection "${name}" may include events that no longer exist; ` +
        'rebuild it, or seek to keep its data',
    );
}

function canonical({ globs, exclude, types, where, ignoreCase }: StoredFilter): string {
  return JSON.stringify([ignoreCase, [globs, exclude, types, where].map((terms) => terms.toSorted())]);
}

async function update(context: LeaseContext, request: proto.UpdateProjectionRequest): Promise<ProjectionStatus> {
  const { stream, caller, scope, leases } = context;
  const { name, instance, epoch, commit } = request;
  const { projections } = stream;
  checkProjectionName(name, 'name');
  checkProjectionName(instance, 'instance');
  const readable = namespacesFor(uncounted(caller), 'read', request.stream);
  const find = (): Projection => findProjection(stream, name, scope, readable);
  await leases.checkOwners([find()]);
  const found = find();
  if (!leases.isOwn(found, instance)) return statusFor(context, found, instance);
  requireResumable(stream, found);
  leases.renew(found);
  await leases.claim(found);
  if (found.epoch === epoch && commit?.expected === found.checkpoint) {
    const id = commit.checkpoint === '' ? undefined : parseEventId(commit.checkpoint, 'commit.checkpoint');
    const checkpoint = id === undefined ? '' : formatEventId(id);
    if (id !== undefined && id.counter >= stream.state.nextCounter)
      throw new FlotillaError('POSITION_MISMATCH', `commit.checkpoint: the stream has no event ${checkpoint}`);
    await projections.change({ action: 'commit', name, epoch, expected: commit.expected, checkpoint });
  }
  if (request.release)
    await projections.change({ action: 'assign', name, epoch: found.epoch, instance: '', leaseMs: 0 });
  return statusFor(context, find(), instance);
}

async function show(context: LeaseContext, request: proto.GetProjectionRequest): Promise<ProjectionStatus> {
  const { stream, scope, leases } = context;
  const found = findProjection(stream, request.name, scope);
  await leases.checkOwners([found]);
  if (request.waitFor !== '')
    await checkpointAt(stream, found.name, formatEventId(parseEventId(request.waitFor, 'wait_for')));
  return statusFor(context, findProjection(stream, found.name, scope));
}

/** Resolves when the checkpoint reaches `id`, or after a short timeout. */
function checkpointAt({ projections }: Stream, name: string, id: string): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      clearTimeout(timer);
      projections.watchers.delete(check);
      resolve();
    };
    const check = (): void => {
      const projection = projections.get(name);
      if (projection?.pending === '' && projection.checkpoint >= id) finish();
    };
    const timer = setTimeout(finish, LIMITS.projectionWaitMs);
    projections.watchers.add(check);
    check();
  });
}

async function list(context: LeaseContext): Promise<ProjectionStatus[]> {
  const visible = (): Projection[] => context.stream.state.projections.filter((each) => isVisible(each, context.scope));
  await context.leases.checkOwners(visible());
  return visible().map((each) => statusFor(context, each));
}

async function reset({ stream, scope, view }: StreamContext, request: proto.ResetProjectionRequest): Promise<void> {
  const { name, startAfter } = request;
  checkProjectionName(name, 'name');
  const wanted = request.filter && permittedFilter(request.filter, scope);
  const isNew = wanted !== undefined && stream.projections.get(name) === undefined;
  const { epoch, filter, limitedTo }: Pick<Projection, 'epoch' | 'filter' | 'limitedTo'> = isNew
    ? { epoch: 0, filter: wanted }
    : findProjection(stream, name, scope);
  // A restricted caller that resubmits the stored filter does not count as choosing it.
  const choosesFilter =
    isNew || (wanted !== undefined && (scope === undefined || canonical(wanted) !== canonical(filter)));
  const id = startAfter === '' ? undefined : parseEventId(startAfter, 'start_after');
  if (id !== undefined) await startPosition(stream, { id, included: false, field: 'start_after' });
  else if (stream.first.firstCounter > 1 && !request.allowPartial)
    throw new FlotillaError(
      'POSITION_REMOVED',
      `retention has removed events, so a rebuild of projection "${name}" would be incomplete; ` +
        'allow a partial history to rebuild it from the retained events',
    );
  const generation = await begin(stream, {
    name,
    epoch,
    filter: wanted ?? filter,
    pending: id === undefined ? 'rebuild' : 'seek',
    checkpoint: id === undefined ? '' : formatEventId(id),
    ...(choosesFilter ? originOf(scope, view) : limitedTo && { limitedTo }),
  });
  if (findProjection(stream, name, scope).generation < generation) throw changedConcurrently(name);
}

async function remove({ stream, scope }: StreamContext, { name }: proto.DeleteProjectionRequest): Promise<void> {
  const { epoch } = findProjection(stream, name, scope);
  const index = await stream.projections.change({ action: 'delete', name, epoch });
  if ((stream.projections.get(name)?.generation ?? index) < index) throw changedConcurrently(name);
}

/** Proposes a new generation. Returns its log index, which is the generation number if the change took effect. */
async function begin(
  stream: Stream,
  start: Pick<Projection, 'name' | 'epoch' | 'filter' | 'pending' | 'checkpoint' | 'limitedTo'>,
): Promise<number> {
  requireRoom(stream, start.name);
  const index = await stream.projections.change({ action: 'begin', incarnation: stream.group.incarnation, ...start });
  requireRoom(stream, start.name);
  return index;
}

function requireRoom({ projections, state }: Stream, name: string): void {
  if (state.projections.length < LIMITS.projections || projections.get(name) !== undefined) return;
  const message = `the stream has reached its limit of ${LIMITS.projections} projections; delete one first`;
  throw new FlotillaError('LIMIT_REACHED', message);
}

/** Builds the status. If the recipient holds the lease, also renews it so that a slow commit does not use it up. */
function statusFor({ stream, leases }: LeaseContext, projection: Projection, recipient?: string): ProjectionStatus {
  const { owner: _, limitedTo: __, ...shown } = projection;
  const status = { endCounter: stream.state.nextCounter - 1, ...shown };
  if (projection.instance === recipient) {
    // Another account uses the same instance name. The recipient must not conclude that it is active.
    if (!leases.isOwn(projection, recipient)) return { ...status, instance: '', epoch: 0 };
    leases.renew(projection);
  }
  return leases.isLeased(projection) ? status : { ...status, instance: '' };
}

function changedConcurrently(name: string): FlotillaError {
  return new FlotillaError('NOT_READY', `projection "${name}" changed concurrently; try again`);
}
