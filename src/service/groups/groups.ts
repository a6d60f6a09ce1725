import { isDeepStrictEqual } from 'node:util';
import { type Caller, FlotillaError, LIMITS } from '../../base/index.js';
import { checkGroupName, grownRules, needsVersion5, type OrderRule } from '../../event/index.js';
import type { ConsumerGroup, GroupSettings } from '../../machine/stream/index.js';
import { FEATURES, OPERATIONS } from '../../operations/index.js';
import {
  type Delivery,
  ExpiredDeliveries,
  type ParkedEvent,
  type PullLimits,
  type Settlement,
} from '../../stream/index.js';
import { ANY_GROUP, authorize } from '../auth/authorize.js';
import { grownGroupFilter, growthOf } from '../auth/filter-growth.js';
import { originOf, requireAdoptable } from '../auth/filter-origin.js';
import { requireCluster } from '../cluster/members.js';
import type { AppendAdmission } from '../produce/append-admission.js';
import { Reader, type ReadResources } from '../read/read-resources.js';
import { addedNamespaces, grownFilter } from '../read/stored-filter.js';
import { type OnSubscribed, observeConsumer } from '../read/subscriptions.js';
import {
  type Call,
  type Dispatcher,
  type IteratedCall,
  iterated,
  type StreamContext,
  type StreamingContext,
} from '../routing/dispatcher.js';
import { findStream, type Streams } from '../streams/streams.js';
import {
  changedSettings,
  changePause,
  countedInfoOf,
  type GroupInfo,
  type GroupName,
  type GroupStart,
  groupOf,
  infoOf,
  type NewGroupSettings,
  positionOf,
  requireOpenGroup,
  settingsOf,
} from './group-info.js';
import { MemberSession, type MemberStream, relayedMember } from './group-member.js';
import { filterWithin, isListedFor, isVisible, requireAccess } from './group-scope.js';
import { JobUseCases } from './jobs.js';
import { listParked, type ParkedRequest, type UnparkRequest, unpark } from './parked-events.js';

export interface NewGroup extends GroupName {
  readonly settings: NewGroupSettings;
  readonly start: GroupStart;
  /** For `growFilter` and `derivedOrderBy`, see `CreateGroupRequest` in the protocol. */
  readonly growFilter?: boolean | undefined;
  readonly derivedOrderBy?: readonly OrderRule[] | undefined;
}

export interface CreatedGroup extends GroupInfo {
  /** See `CreateGroupResponse` in the protocol. */
  readonly missedEvent?: string;
}

/** Absent settings are unchanged. */
export interface GroupChanges extends GroupName {
  readonly settings: NewGroupSettings;
}

export interface GroupReset extends GroupName {
  readonly start: GroupStart;
}

export interface GroupUseCasesOptions {
  readonly streams: Streams;
  readonly admission: AppendAdmission;
  readonly readResources: ReadResources;
  readonly dispatcher: Dispatcher;
  readonly onSubscribed?: OnSubscribed | undefined;
}

interface SettleRequest extends GroupName, Omit<Settlement, 'batch'> {
  /** Return the expired ids, which a relayed error would lose. Nodes of release 0.1.0b expect the error. */
  readonly returnsExpired?: boolean;
}

/**
 * `create` counts the backlog only if the lag is at most this many events, because every worker calls it at startup.
 */
const COUNTED_AT_CREATION = 2000;

/** Consumer group operations for consumers and operators. Most run on the stream's leader. */
export class GroupUseCases {
  /**
   * Creates the consumer group unless it exists, and returns it. Rejects with ALREADY_EXISTS if it has different
   * settings, and with LIMIT_REACHED if the stream has too many groups.
   */
  readonly create: Call<NewGroup, CreatedGroup>;
  readonly show: Call<GroupName, GroupInfo>;
  readonly list: Call<Pick<GroupName, 'stream'>, GroupInfo[]>;
  readonly change: Call<GroupChanges, GroupInfo>;
  /** Moves a consumer group's position backward or forward. */
  readonly reset: Call<GroupReset, GroupInfo>;
  /** Stops new deliveries. Consumers stay connected and can settle the events that they hold. */
  readonly pause: Call<GroupName, GroupInfo>;
  readonly resume: Call<GroupName, GroupInfo>;
  readonly delete: Call<GroupName, void>;
  /** Returns events as soon as any are available. Acknowledge them with {@link settle}. */
  readonly pull: Call<GroupName & PullLimits, readonly Delivery[]>;
  /** Rejects with `ExpiredDeliveries` if some deliveries had already expired. The others are still settled. */
  readonly settle: Call<GroupName & Omit<Settlement, 'batch'>, void>;
  /** Redelivers parked events to their consumer group, oldest first, and returns their number. */
  readonly replay: Call<UnparkRequest, number>;
  /** Discards parked events without redelivering them. */
  readonly drop: Call<UnparkRequest, number>;
  /** Lists a consumer group's parked events in the order in which they were parked. */
  readonly parked: IteratedCall<ParkedRequest, readonly ParkedEvent[]>;
  readonly jobs: JobUseCases;
  private readonly options: GroupUseCasesOptions;

  constructor(options: GroupUseCasesOptions) {
    const { readResources, dispatcher } = options;
    this.options = options;
    this.jobs = new JobUseCases(dispatcher);
    this.create = dispatcher.register(OPERATIONS.createGroup, create);
    this.show = dispatcher.register(OPERATIONS.getGroup, show);
    this.list = dispatcher.register(OPERATIONS.listGroups, list);
    this.change = dispatcher.register(OPERATIONS.setGroup, change);
    this.reset = dispatcher.register(OPERATIONS.resetGroup, reset);
    this.pause = dispatcher.register(OPERATIONS.pauseGroup, (context, { name }) => setPaused(context, name, true));
    this.resume = dispatcher.register(OPERATIONS.resumeGroup, (context, { name }) => setPaused(context, name, false));
    this.delete = dispatcher.register(OPERATIONS.deleteGroup, remove);
    this.pull = dispatcher.register(OPERATIONS.pull, pull);
    const settleOnLeader = dispatcher.register(OPERATIONS.settle, settle);
    this.settle = async (caller, request, signal) => {
      const expired = await settleOnLeader(caller, { returnsExpired: true, ...request }, signal);
      if (expired !== undefined) throw new ExpiredDeliveries(expired);
    };
    const unparking = (isReplay: boolean) => (context: StreamContext, request: UnparkRequest) =>
      readResources.admit(() =>
        unpark(
          context.stream,
          { ...request, isReplay },
          new Reader(readResources, new AbortController().signal),
          context,
        ),
      );
    this.replay = dispatcher.register(OPERATIONS.replayParked, unparking(true));
    this.drop = dispatcher.register(OPERATIONS.dropParked, unparking(false));
    this.parked = iterated(
      dispatcher.registerStreaming(OPERATIONS.listParked, (...call) => sendParked(options, ...call)),
    );
    dispatcher.relayed.register(OPERATIONS.consume.relayName, (caller, relay) =>
      this.consume(caller, relayedMember(relay)),
    );
  }

  /** Runs a consumer's session, from its first request until it leaves. */
  async consume(caller: Caller, call: MemberStream): Promise<void> {
    // The stream and the group are checked when the consumer joins.
    authorize(caller, OPERATIONS.consume.permission, undefined, ANY_GROUP);
    const { admission, onSubscribed } = this.options;
    admission.requireOpen();
    const join = (member: MemberStream): Promise<void> =>
      admission.trackSession(new MemberSession({ ...this.options, caller, call: member }));
    // For a relayed call, the receiving node reports the subscription.
    if (onSubscribed === undefined || caller.via !== undefined) await join(call);
    else await observeConsumer(onSubscribed, caller, call, join);
  }
}

async function sendParked(
  { streams, readResources }: GroupUseCasesOptions,
  context: StreamingContext<readonly ParkedEvent[]>,
  request: ParkedRequest,
): Promise<void> {
  const stream = await findStream(streams, request.stream);
  const access = { streamName: request.stream, ...context };
  await readResources.admit(async () => {
    for await (const page of listParked(stream, request, new Reader(readResources, context.signal), access))
      await context.sink.send(page);
  });
}

async function create(context: StreamContext, request: NewGroup): Promise<CreatedGroup> {
  const { name, settings, start } = request;
  const { stream, scope, view } = context;
  const filter = filterWithin(settings.filter ?? {}, scope);
  const wanted = settingsOf({ ...settings, filter }, stream.state.groups.get(name)?.settings);
  checkGroupName(name, 'name');
  const { groups } = stream.state;
  if (groups.get(name) === undefined && groups.size >= LIMITS.consumerGroups)
    throw new FlotillaError(
      'LIMIT_REACHED',
      `the stream has reached its limit of ${LIMITS.consumerGroups} consumer groups; delete one first`,
    );
  // An existing group ignores `start`, which retention may have removed by now.
  if (groups.get(name) === undefined) {
    const hasOrderingKeys =
      (request.growFilter === true || wantsDefaultOrder(request)) && (await awaitOrderingKeys(context));
    const derived = { orderBy: request.derivedOrderBy, derivedOrder: true } as const;
    await stream.consumers.change({
      action: 'create',
      name,
      settings: hasOrderingKeys && wantsDefaultOrder(request) ? changedSettings(wanted, derived) : wanted,
      position: await positionOf(stream, start),
      ...originOf(scope, view),
      ...growthOf(view, request.growFilter),
    });
  }
  let given: NewGroup = { ...request, settings: { ...settings, filter: settings.filter && filter } };
  const found = groupOf(stream, name);
  let missedEvent: string | undefined;
  if (isVisible(found, scope)) {
    requireAccess(stream, name, context);
    const stored = { filter: found.settings.filter, ...found };
    if (settings.filter === undefined)
      requireAdoptable(`consumer group "${found.name}"`, stored, scope, 'change the filter of the group');
    given = withPermittedGrowth(context, found, given);
    missedEvent = await grow(context, given);
  }
  const created = infoOf(stream, name);
  const requested = expectedSettings(created.settings, given);
  if (isVisible(created, scope) && JSON.stringify(created.settings) === JSON.stringify(requested)) {
    const info = created.lag > COUNTED_AT_CREATION ? created : await countedInfoOf(stream, name);
    return missedEvent === undefined ? info : { missedEvent, ...info };
  }
  const conflict = `consumer group "${created.name}" already exists with different settings`;
  const hint = isVisible(created, scope) ? settingsHint(created.settings, requested) : '';
  throw new FlotillaError('ALREADY_EXISTS', `${conflict}${hint}`);
}

function wantsDefaultOrder({ settings: { order, orderBy }, derivedOrderBy = [] }: NewGroup): boolean {
  return order === undefined && orderBy === undefined && derivedOrderBy.length > 0;
}

/**
 * Returns whether ordering keys are active. This waits for a new cluster, which activates all versions at once. Its
 * first consumer groups would otherwise be stored without their default order and their permission to grow.
 */
async function awaitOrderingKeys({ view }: StreamContext): Promise<boolean> {
  try {
    await requireCluster(view()).requireFeature(FEATURES.orderingKeys);
    return true;
  } catch (error) {
    if (error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED') return false;
    throw error;
  }
}

/**
 * Adds the namespaces and ordering keys of the caller's new event definitions to the stored settings, unless the
 * request conflicts with them in another way. Returns the id of a newly matching event that the consumer group has
 * already passed, if it finds one.
 */
async function grow(context: StreamContext, request: NewGroup): Promise<string | undefined> {
  const { stream, scope, view } = context;
  const { name, settings } = groupOf(stream, request.name);
  const grown = grownSettings(settings, request);
  if (grown === undefined) return undefined;
  if (needsVersion5(grown.filter)) await requireCluster(view()).requireFeature(FEATURES.growingGroups);
  await stream.consumers.update(name, (group) => {
    // The consumer group may have been recreated in the meantime.
    if (group.webhook !== undefined || !isVisible(group, scope)) return undefined;
    const now = grownSettings(group.settings, withPermittedGrowth(context, group, request));
    return now ? { settings: now, ...(group.limitedTo && { limitedTo: group.limitedTo }) } : undefined;
  });
  const added = addedNamespaces(settings.filter, grown.filter);
  return added && (await stream.consumers.findPassed(name, added, settings.filter));
}

/** Drops a growing filter that adds nothing. Throws PERMISSION_DENIED if the caller may not add its namespaces. */
function withPermittedGrowth(context: StreamContext, group: ConsumerGroup, request: NewGroup): NewGroup {
  const { settings, growFilter = false } = request;
  if (!growFilter || settings.filter === undefined) return request;
  const grown = grownGroupFilter(context, group, changedSettings(group.settings, settings).filter);
  return grown === group.settings.filter ? { ...request, settings: { ...settings, filter: undefined } } : request;
}

/** Returns undefined if there is nothing to add, or if the result would still not match the request. */
function grownSettings(stored: GroupSettings, request: NewGroup): GroupSettings | undefined {
  const { settings, growFilter = false, derivedOrderBy = [] } = request;
  const wanted = growFilter && settings.filter ? changedSettings(stored, settings).filter : undefined;
  const filter = (wanted && grownFilter(stored.filter, wanted)) ?? stored.filter;
  const orderBy = stored.derivedOrder ? grownRules(stored.orderBy ?? [], derivedOrderBy) : stored.orderBy;
  if (filter === stored.filter && orderBy === stored.orderBy) return undefined;
  const grown = settingsOf({ ...stored, filter, orderBy }, stored);
  return isDeepStrictEqual(grown, expectedSettings(grown, request)) ? grown : undefined;
}

/**
 * Returns the settings that a request expects. The stored value is used for an omitted setting, for a derived order,
 * and for a growing filter that the stored filter already covers.
 */
function expectedSettings(stored: GroupSettings, { settings, growFilter = false }: NewGroup): GroupSettings {
  const hasDerivedOrder = settings.derivedOrder && stored.derivedOrder;
  const order = hasDerivedOrder && { order: undefined, orderBy: undefined };
  const requested = changedSettings(stored, { ...settings, ...order });
  const isCovered = growFilter && grownFilter(stored.filter, requested.filter) === stored.filter;
  return isCovered ? { ...requested, filter: stored.filter } : requested;
}

function settingsHint(stored: GroupSettings, requested: GroupSettings): string {
  const names = Object.keys({ ...stored, ...requested }).filter(
    (name) => name !== 'derivedOrder' && !isDeepStrictEqual(Reflect.get(requested, name), Reflect.get(stored, name)),
  );
  const how = 'change them with applySettings, group.set() or "flotilla group set"';
  return ` (${names.join(', ') || 'order'}); omit them, or ${how}`;
}

async function change(context: StreamContext, { name, settings }: GroupChanges): Promise<GroupInfo> {
  const { stream, view } = context;
  const scope = requireAccess(stream, name, context);
  const filter = settings.filter && filterWithin(settings.filter, scope);
  await stream.consumers.update(name, () => {
    requireAccess(stream, name, context);
    const before = requireOpenGroup(stream, name);
    const wanted = changedSettings(before.settings, { ...settings, filter });
    // A restricted caller that resubmits the stored filter does not count as choosing it, so `limitedTo` is unchanged.
    const choosesFilter =
      filter !== undefined && (scope === undefined || !isDeepStrictEqual(wanted.filter, before.settings.filter));
    const origin = choosesFilter ? originOf(scope, view) : before.limitedTo && { limitedTo: before.limitedTo };
    return { settings: wanted, ...origin };
  });
  return await countedInfoOf(stream, name);
}

async function show(context: StreamContext, { name }: GroupName): Promise<GroupInfo> {
  const { stream } = context;
  requireAccess(stream, name, context);
  return await countedInfoOf(stream, name);
}

async function list({ stream, caller }: StreamContext, request: Pick<GroupName, 'stream'>): Promise<GroupInfo[]> {
  const visible = stream.state.groups.all().filter((group) => isListedFor(caller, request.stream, group));
  return await Promise.all(visible.map(({ name }) => countedInfoOf(stream, name)));
}

async function reset(context: StreamContext, { name, start }: GroupReset): Promise<GroupInfo> {
  const { stream } = context;
  requireAccess(stream, name, context);
  const position = await positionOf(stream, start);
  // A webhook may have taken the name in the meantime.
  requireAccess(stream, name, context);
  await stream.consumers.change({ action: 'reset', name, position });
  return await countedInfoOf(stream, name);
}

async function setPaused(context: StreamContext, name: string, isPaused: boolean): Promise<GroupInfo> {
  const { stream } = context;
  requireAccess(stream, name, context);
  await changePause(stream, groupOf(stream, name), isPaused);
  return await countedInfoOf(stream, name);
}

async function remove(context: StreamContext, { name }: GroupName): Promise<void> {
  const { stream } = context;
  requireAccess(stream, name, context);
  await stream.consumers.change({ action: 'delete', name });
}

async function pull(
  context: StreamContext,
  { name, limit, waitMs }: GroupName & PullLimits,
): Promise<readonly Delivery[]> {
  const { stream } = context;
  const scope = requireAccess(stream, name, context);
  requireOpenGroup(stream, name);
  const deliveries = await stream.consumers.pull(name, { limit, waitMs }, context.signal);
  // The group's filter may have changed while the pull was waiting.
  return deliveries.filter(({ event }) => scope?.matches(event.namespace) ?? true);
}

async function settle(
  context: StreamContext,
  { name, acknowledged, refused, extended, returnsExpired = false }: SettleRequest,
): Promise<readonly number[] | undefined> {
  const { stream } = context;
  requireAccess(stream, name, context);
  requireOpenGroup(stream, name);
  try {
    await stream.consumers.settle(name, { acknowledged, refused, extended });
    return undefined;
  } catch (error) {
    if (returnsExpired && error instanceof ExpiredDeliveries) return error.ids;
    throw error;
  }
}
