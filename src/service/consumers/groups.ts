import { isDeepStrictEqual } from 'node:util';
import { type Action, type Caller, FlotillaError, LIMITS, VERSION_4 } from '../../base/index.js';
import { checkGroupName } from '../../event/index.js';
import {
  type Delivery,
  ExpiredDeliveries,
  type ParkedEvent,
  type PullLimits,
  type Settlement,
  type Stream,
} from '../../stream/index.js';
import { ANY_GROUP, authorize, namespacesFor } from '../auth/authorize.js';
import { originOf, requireAdoptable } from '../auth/filter-origin.js';
import type { AppendAdmission } from '../produce/append-admission.js';
import { Reader, type ReadResources } from '../read/read-resources.js';
import { type OnSubscribed, tellingOfMember } from '../read/subscriptions.js';
import type { Calls } from '../routing/calls.js';
import type { LeaderCall, LeaderUseCase } from '../routing/leader-calls.js';
import type { Listing } from '../routing/stream-calls.js';
import { sinceVersion, type VersionView } from '../routing/version-gate.js';
import { findStream, type Streams } from '../streams/streams.js';
import type { GroupInfo, GroupStart, NewGroupSettings } from './group-info.js';
import {
  changedSettings,
  countedInfoOf,
  groupOf,
  infoOf,
  positionOf,
  requireOpenGroup,
  settingsOf,
} from './group-info.js';
import { JOIN, MemberSession, type MemberStream, relayedMember } from './group-member.js';
import { filterWithin, type GroupAccess, isListedFor, isVisible, requireAccess } from './group-scope.js';
import { listParked, type ParkedRequest, type UnparkRequest, unpark } from './parked-events.js';
import { changePause } from './pause.js';

/** Identifies a consumer group. An empty `stream` means the default stream. */
export interface GroupName {
  readonly stream: string;
  readonly name: string;
}

export interface NewGroup extends GroupName {
  readonly settings: NewGroupSettings;
  readonly start: GroupStart;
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
  readonly intake: AppendAdmission;
  readonly reading: ReadResources;
  readonly calls: Calls;
  readonly view: VersionView;
  readonly onSubscribed?: OnSubscribed | undefined;
}

interface SettleRequest extends GroupName, Omit<Settlement, 'batch'> {
  /** Return the expired ids, which a relayed error would lose. Nodes of release ad8c9e0 expect the error. */
  readonly returnsExpired?: boolean;
}

/** Every worker calls `create` at startup, so it counts the backlog only if the lag is at most this value. */
const COUNTED_AT_CREATION = 2000;

type GroupRun<Request, Answer> = (
  stream: Stream,
  request: Request,
  access: GroupAccess,
  signal?: AbortSignal,
) => Promise<Answer>;

/** Consumer group operations for consumers and operators. Most run on the stream's leader. */
export class GroupUseCases {
  /**
   * Creates the consumer group unless it exists, and returns it. Rejects with ALREADY_EXISTS if it has different
   * settings, and with LIMIT_REACHED if the stream has too many groups.
   */
  readonly create: LeaderCall<NewGroup, GroupInfo>;
  readonly show: LeaderCall<GroupName, GroupInfo>;
  readonly list: LeaderCall<Pick<GroupName, 'stream'>, GroupInfo[]>;
  /** Consumers must rejoin if the filter or the order changes. */
  readonly change: LeaderCall<GroupChanges, GroupInfo>;
  /** Moves a consumer group's position backward or forward. */
  readonly reset: LeaderCall<GroupReset, GroupInfo>;
  /** Stops new deliveries. Consumers stay connected and can settle the events that they hold. */
  readonly pause: LeaderCall<GroupName, GroupInfo>;
  readonly resume: LeaderCall<GroupName, GroupInfo>;
  readonly delete: LeaderCall<GroupName, void>;
  /** Returns events as soon as any are available. Acknowledge them with {@link settle}. */
  readonly pull: LeaderCall<GroupName & PullLimits, readonly Delivery[]>;
  /** Rejects with `ExpiredDeliveries` if some deliveries had already expired. The others are still settled. */
  readonly settle: LeaderCall<GroupName & Omit<Settlement, 'batch'>, void>;
  /** Redelivers parked events to their consumer group, oldest first, and returns their number. */
  readonly replay: LeaderCall<UnparkRequest, number>;
  /** Discards parked events without redelivering them. */
  readonly drop: LeaderCall<UnparkRequest, number>;
  /** Lists a consumer group's parked events in the order in which they were parked. */
  readonly parked: Listing<ParkedRequest, readonly ParkedEvent[]>;
  private readonly options: GroupUseCasesOptions;

  constructor(options: GroupUseCasesOptions) {
    const { reading, view } = options;
    const { leader, anywhere, relayed } = options.calls;
    this.options = options;
    const define = groupCallsOn(leader);
    this.create = define('groups.create', 'consume', (stream, request: NewGroup, access) =>
      create(stream, request, access, view),
    );
    this.show = define('groups.show', 'read', show);
    this.list = leader.define({
      name: 'groups.list',
      action: 'read',
      isRead: true,
      isNarrowed: true,
      groupOf: () => ANY_GROUP,
      run: list,
    });
    this.change = define('groups.change', 'manage', (stream, request: GroupChanges, access) =>
      change(stream, request, access, view),
    );
    this.reset = define('groups.reset', 'manage', reset);
    const pausing = (name: string, isPaused: boolean): LeaderCall<GroupName, GroupInfo> => {
      const call = define(name, 'manage', (stream, request, access) => setPaused(stream, request, isPaused, access));
      return sinceVersion(VERSION_4, view, () => 'pausing a consumer group', call);
    };
    this.pause = pausing('groups.pause', true);
    this.resume = pausing('groups.resume', false);
    this.delete = define('groups.delete', 'manage', remove);
    this.pull = define('groups.pull', 'consume', pull);
    const settleOnLeader = define('groups.settle', 'consume', settle);
    this.settle = async (caller, request, signal) => {
      const expired = await settleOnLeader(caller, { returnsExpired: true, ...request }, signal);
      if (expired !== undefined) throw new ExpiredDeliveries(expired);
    };
    const unparking =
      (isReplay: boolean): LeaderUseCase<UnparkRequest, number>['run'] =>
      async (stream, request, scope, _, caller) => {
        const access = { caller, action: 'manage', stream: request.stream, scope } as const;
        return await reading.admit(() =>
          unpark(stream, { ...request, isReplay }, new Reader(reading, new AbortController().signal), access),
        );
      };
    // An older leader would ignore `copyIds` and unpark every event.
    const defineUnpark = (name: string, isReplay: boolean): LeaderCall<UnparkRequest, number> =>
      sinceVersion(
        VERSION_4,
        options.view,
        ({ copyIds }) => copyIds && 'selecting parked events by id',
        leader.define({
          name,
          action: 'manage',
          isNarrowed: true,
          groupOf: ({ group }) => group,
          run: unparking(isReplay),
        }),
      );
    this.replay = defineUnpark('groups.replay', true);
    this.drop = defineUnpark('groups.drop', false);
    this.parked = anywhere.listing('groups.parked', (...call) => this.parkedHere(...call));
    relayed.answerTo(JOIN, (caller, relay) => this.consume(caller, relayedMember(relay)));
  }

  private async *parkedHere(
    caller: Caller,
    request: ParkedRequest,
    signal: AbortSignal,
  ): AsyncGenerator<readonly ParkedEvent[], void, undefined> {
    const scope = namespacesFor(caller, 'read', request.stream, request.group);
    const { streams, reading } = this.options;
    const stream = await findStream(streams, request.stream);
    reading.enter();
    try {
      yield* listParked(stream, request, new Reader(reading, signal), {
        caller,
        action: 'read',
        stream: request.stream,
        scope,
      });
    } finally {
      reading.leave();
    }
  }

  /** Runs a consumer's session, from its first request until it leaves. */
  async consume(caller: Caller, call: MemberStream): Promise<void> {
    // The stream and the group are checked when the consumer joins.
    authorize(caller, 'consume', undefined, ANY_GROUP);
    const { intake, onSubscribed } = this.options;
    intake.requireOpen();
    const join = (member: MemberStream): Promise<void> =>
      intake.trackSession(new MemberSession({ ...this.options, caller, call: member }));
    // For a relayed call, the receiving node reports the subscription.
    if (onSubscribed === undefined || caller.via !== undefined) await join(call);
    else await tellingOfMember(onSubscribed, caller, call, join);
  }
}

/** Returns a function that defines a leader call on the consumer group named in the request. */
function groupCallsOn(leader: Calls['leader']) {
  return <Request extends GroupName, Answer>(
    name: string,
    action: Action,
    run: GroupRun<Request, Answer>,
  ): LeaderCall<Request, Answer> =>
    leader.define<Request, Answer>({
      name,
      action,
      isNarrowed: true,
      ...(action === 'read' && { isRead: true }),
      groupOf: (request) => request.name,
      run: async (stream, request, scope, signal, caller) => {
        // A new leader may not have applied every record yet.
        await stream.group.confirmReadIndex();
        return await run(stream, request, { caller, action, stream: request.stream, scope }, signal);
      },
    });
}

async function create(
  stream: Stream,
  { name, settings, start }: NewGroup,
  access: GroupAccess,
  view: VersionView,
): Promise<GroupInfo> {
  const { scope } = access;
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
  if (groups.get(name) === undefined)
    await stream.consumers.change({
      action: 'create',
      name,
      settings: wanted,
      position: await positionOf(stream, start),
      ...originOf(scope, view),
    });
  const created = infoOf(stream, name);
  if (isVisible(created, scope)) {
    requireAccess(stream, name, access);
    const stored = { filter: created.settings.filter, ...groupOf(stream, name) };
    if (settings.filter === undefined)
      requireAdoptable(`consumer group "${created.name}"`, stored, scope, 'change the filter of the group');
  }
  // Omitted settings match whatever the existing group has.
  const asked = changedSettings(created.settings, { ...settings, filter: settings.filter && filter });
  if (isVisible(created, scope) && JSON.stringify(created.settings) === JSON.stringify(asked))
    return created.lag > COUNTED_AT_CREATION ? created : await countedInfoOf(stream, name);
  const conflict = `consumer group "${created.name}" already exists with different settings`;
  const hint = isVisible(created, scope) ? settingsHint(created.settings, asked) : '';
  throw new FlotillaError('ALREADY_EXISTS', `${conflict}${hint}`);
}

function settingsHint(stored: object, asked: object): string {
  const names = Object.entries(asked)
    .filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(Reflect.get(stored, name)))
    .map(([name]) => name);
  return ` (${names.join(', ')}); omit them, or change them with group.set() or "flotilla group set"`;
}

async function change(
  stream: Stream,
  { name, settings }: GroupChanges,
  access: GroupAccess,
  view: VersionView,
): Promise<GroupInfo> {
  const scope = requireAccess(stream, name, access);
  const filter = settings.filter && filterWithin(settings.filter, scope);
  const before = requireOpenGroup(stream, name);
  const wanted = changedSettings(before.settings, { ...settings, filter });
  // A restricted caller that resubmits the stored filter does not count as choosing it.
  const choosesFilter =
    filter !== undefined && (scope === undefined || !isDeepStrictEqual(wanted.filter, before.settings.filter));
  const origin = choosesFilter ? originOf(scope, view) : before.limitedTo && { limitedTo: before.limitedTo };
  await stream.consumers.change({ action: 'set', name, settings: wanted, ...origin });
  return await countedInfoOf(stream, name);
}

async function show(stream: Stream, { name }: GroupName, access: GroupAccess): Promise<GroupInfo> {
  requireAccess(stream, name, access);
  return await countedInfoOf(stream, name);
}

const list: LeaderUseCase<Pick<GroupName, 'stream'>, GroupInfo[]>['run'] = async (stream, request, _, __, caller) => {
  await stream.group.confirmReadIndex();
  const visible = stream.state.groups.all().filter((group) => isListedFor(caller, request.stream, group));
  return await Promise.all(visible.map(({ name }) => countedInfoOf(stream, name)));
};

async function reset(stream: Stream, { name, start }: GroupReset, access: GroupAccess): Promise<GroupInfo> {
  requireAccess(stream, name, access);
  const position = await positionOf(stream, start);
  // A webhook may have taken the name in the meantime.
  requireAccess(stream, name, access);
  await stream.consumers.change({ action: 'reset', name, position });
  return await countedInfoOf(stream, name);
}

async function setPaused(
  stream: Stream,
  { name }: GroupName,
  isPaused: boolean,
  access: GroupAccess,
): Promise<GroupInfo> {
  requireAccess(stream, name, access);
  await changePause(stream, groupOf(stream, name), isPaused);
  return await countedInfoOf(stream, name);
}

async function remove(stream: Stream, { name }: GroupName, access: GroupAccess): Promise<void> {
  requireAccess(stream, name, access);
  await stream.consumers.change({ action: 'delete', name });
}

async function pull(
  stream: Stream,
  { name, limit, waitMs }: GroupName & PullLimits,
  access: GroupAccess,
  signal?: AbortSignal,
): Promise<readonly Delivery[]> {
  const scope = requireAccess(stream, name, access);
  requireOpenGroup(stream, name);
  const deliveries = await stream.consumers.pull(name, { limit, waitMs }, signal);
  // The group's filter may have changed while the pull was waiting.
  return deliveries.filter(({ event }) => scope?.matches(event.namespace) ?? true);
}

async function settle(
  stream: Stream,
  { name, acknowledged, refused, extended, returnsExpired = false }: SettleRequest,
  access: GroupAccess,
): Promise<readonly number[] | undefined> {
  requireAccess(stream, name, access);
  requireOpenGroup(stream, name);
  try {
    await stream.consumers.settle(name, { acknowledged, refused, extended });
    return undefined;
  } catch (error) {
    if (returnsExpired && error instanceof ExpiredDeliveries) return error.ids;
    throw error;
  }
}
