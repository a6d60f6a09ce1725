import {
  errorFromRecord,
  GROUP_ORDERS,
  GROUP_SETTING_NAMES,
  invalidArgument,
  JOB_REASONS,
  JOB_STATES,
  mapSettings,
  pageOf,
  TENANT_LIMITS,
} from '../base/index.ts';
import {
  enumValue,
  eventToProto,
  failureToProto,
  filterToProto,
  orderRulesFromProto,
  orderRulesToProto,
  proto,
  queuesFromProto,
  queuesToProto,
  rejectSeconds,
} from '../codecs/index.ts';
import type { ParkedEvent } from '../event/index.ts';
import { formatEventId, isCompressed, parkedPosition, parseEventId } from '../event/index.ts';
import type { CallContext, Handlers } from '../grpc-transport/index.ts';
import {
  backlogOf,
  type GroupInfo,
  type GroupStart,
  type GroupUseCases,
  type MemberAnswer,
  type MemberRequest,
  type NewGroupSettings,
} from '../service/index.ts';
import type { GroupSettings } from '../state-machines/stream/index.ts';
import type { Job, JobDetails, JobInfo } from '../stream/index.ts';
import { batchFromProto } from './batch-mapping.ts';
import { deliveriesToProto, responseOf, settledToProto, settlementFromProto } from './consumer-mapping.ts';

/** Implements proto/flotilla/v1/group_service.proto. */
export function groupHandlers(groups: GroupUseCases): Handlers<typeof proto.GroupServiceDefinition> {
  return {
    createGroup: async (request, { caller }) => {
      const { missedEvent, ...info } = await groups.create(caller, newGroupFromProto(request));
      return { group: groupToProto(info), missedEvent };
    },
    getGroup: async (request, { caller }) => ({ group: groupToProto(await groups.show(caller, request)) }),
    listGroups: async (request, { caller }) => {
      const { items, next } = pageOf(await groups.list(caller, request), request);
      return { groups: items.map(groupToProto), next };
    },
    setGroup: async ({ settings, ...request }, call) => {
      const changes = { ...request, settings: settingsFromProto(settings), guardsNamespaces: true };
      return { group: groupToProto(await groups.change(call.caller, changes)) };
    },
    resetGroup: async ({ start, ...request }, { caller }) => ({
      group: groupToProto(await groups.reset(caller, { ...request, start: startFromProto(start) })),
    }),
    pauseGroup: async (request, { caller }) => ({ group: groupToProto(await groups.pause(caller, request)) }),
    resumeGroup: async (request, { caller }) => ({ group: groupToProto(await groups.resume(caller, request)) }),
    deleteGroup: async (request, { caller }) => {
      await groups.delete(caller, request);
      return {};
    },
    consume: (stream, call) => {
      let isPacked = false;
      return groups.consume(call.caller, {
        address: call.peer,
        receive: (onRequest) =>
          stream.receive((message) => {
            if (message.request?.$case === 'join') isPacked = message.request.value.packed;
            return onRequest(requestFromProto(message, call));
          }),
        answer: (answer) => {
          // A consumer whose handler blocks its process cannot respond to pings, but its lease is still valid.
          if (answer.kind === 'joined') call.allowSilence?.(answer.group.settings.ackTimeoutMs);
          if (answer.kind === 'changed') call.allowSilence?.(answer.ackTimeoutMs);
          return stream.send(consumeResponseToProto(answer, isPacked));
        },
      });
    },
    listJobs: async (request, { caller }) => ({ jobs: (await groups.jobs.list(caller, request)).map(jobToProto) }),
    retryJobs: async (request, { caller }) => ({ count: await groups.jobs.retry(caller, request) }),
    parkJobs: async (request, { caller }) => ({ count: await groups.jobs.park(caller, request) }),
    getJob: async (request, { caller }) => detailsToProto(await groups.jobs.get(caller, request)),
    cancelJob: async (request, { caller }) => ({
      state: enumValue(JOB_STATES, await groups.jobs.cancel(caller, request)),
    }),
    waitForJobs: waitHandler(groups),
    listParked: (request, stream, call) => {
      call.sendHeaders();
      const send = (events: readonly ParkedEvent[]) => stream.send({ events: events.map(parkedToProto) });
      return groups.parked(call.caller, request, { send, whenOpen: () => stream.whenOpen() }, call.signal);
    },
    replayParked: async (request, { caller }) => ({ count: await groups.replay(caller, request) }),
    replayMissed: async (request, { caller }) => ({ count: await groups.replayMissed(caller, request) }),
    dropMissed: async (request, { caller }) => ({ count: await groups.dropMissed(caller, request) }),
    dropParked: async (request, { caller }) => ({ count: await groups.drop(caller, request) }),
  };
}

function newGroupFromProto(request: proto.CreateGroupRequest): Parameters<GroupUseCases['create']>[1] {
  const { stream, name, settings, start, growFilter, derivedOrderBy, definitions } = request;
  const { applySettings, existingOnly, provisional, expectsDerivedOrder } = request;
  const holds = holdFromProto(request.defaultHoldOnPark, 'default_hold_on_park');
  return {
    stream,
    name,
    settings: settingsFromProto(settings),
    start: startFromProto(start),
    ...(definitions && { definitions }),
    ...(growFilter && { growFilter }),
    ...(derivedOrderBy.length > 0 && { derivedOrderBy: orderRulesFromProto(derivedOrderBy) }),
    ...(applySettings && { applySettings }),
    ...(existingOnly && { existingOnly }),
    ...(provisional && { provisional }),
    ...(holds !== undefined && { defaultHoldOnPark: holds ? 'on' : 'off' }),
    ...(expectsDerivedOrder && { expectsDerivedOrder }),
  };
}

function waitHandler(groups: GroupUseCases): Handlers<typeof proto.GroupServiceDefinition>['waitForJobs'] {
  return (stream, { caller, signal }) =>
    groups.waits.serve(caller, {
      signal,
      receive: (onRequest) => stream.receive(onRequest),
      whenOpen: () => stream.whenOpen(),
      answer: ({ waitId, incarnation = '', events = [], hasMore = false, failure }) =>
        stream.send({
          waitId,
          incarnation,
          hasMore,
          events: events.map((event) => eventToProto(event)),
          failure: failure && failureToProto(errorFromRecord(failure)),
        }),
    });
}

/** The protocol's enum values are positions in `GROUP_ORDERS` plus one. 0 means unspecified. */
const orderOf = (order: proto.GroupOrder): NewGroupSettings['order'] => {
  if (order === 0) return undefined;
  const known = GROUP_ORDERS[order - 1];
  if (known === undefined) throw invalidArgument(`settings.order: ${order} is unknown; use 1, 2 or 3`);
  return known;
};

function settingsFromProto(settings: proto.GroupSettings | undefined): NewGroupSettings {
  if (settings === undefined) return {};
  const numbers = mapSettings(GROUP_SETTING_NAMES, (name) => settings[name] || undefined);
  const { filter, order, orderBy, derivedOrder } = settings;
  const keys = orderBy.length > 0 && { orderBy: orderRulesFromProto(orderBy), ...(derivedOrder && { derivedOrder }) };
  return {
    filter,
    order: orderOf(order),
    ...numbers,
    ...keys,
    ...limitsFromProto(settings),
    ...queuesFromProto(settings),
  };
}

function limitsFromProto({ rateLimit, holdOnPark: given }: proto.GroupSettings): NewGroupSettings {
  const holdOnPark = holdFromProto(given, 'settings.hold_on_park');
  return {
    ...(rateLimit && { rateLimit: rateLimit.max === 0 && rateLimit.perMs === 0 ? null : rateLimit }),
    ...(holdOnPark !== undefined && { holdOnPark }),
  };
}

function holdFromProto(value: proto.HoldOnPark, field: string): boolean | undefined {
  const { UNSPECIFIED, ON, OFF } = proto.HoldOnPark;
  if (value === UNSPECIFIED) return undefined;
  if (value !== ON && value !== OFF) throw invalidArgument(`${field}: ${value} is unknown; use 1 or 2`);
  return value === ON;
}

export function startFromProto(message: proto.GroupStart | undefined): GroupStart {
  const start = message?.start;
  switch (start?.$case) {
    case undefined:
      return 'beginning';
    case 'afterId':
      return { after: parseEventId(start.value, 'start.after_id'), incarnation: message?.incarnation };
    case 'sinceMs':
      rejectSeconds(start.value, 'start.since_ms');
      return { sinceMs: start.value };
    case 'end':
      return start.value ? 'end' : 'beginning';
  }
}

export function groupToProto(group: GroupInfo): proto.Group {
  const { name, generation, paused, lag, inFlight, acknowledged, parked, skipped, redelivered } = group;
  const { failing, declined, throttled, postponed, heldKeys, missed, parkedLost, releasedKeys } = group;
  // These are absent unless they apply, which JSON can express but the protocol cannot.
  const { blockedReason = '', backlogByPriority = [], tenants = [], tenantCount = 0, hasTooManyTenants } = group;
  return {
    name,
    generation,
    paused,
    lag,
    inFlight,
    acknowledged,
    parked,
    skipped,
    redelivered,
    failing,
    declined,
    throttled,
    postponed,
    heldKeys,
    missed,
    parkedLost,
    releasedKeys,
    ...backlogOf(group),
    startCounter: group.start,
    positionCounter: group.position,
    blockedReason,
    missedGlobs: [...group.missedGlobs],
    backlogByPriority: [...backlogByPriority],
    tenants: tenants.map(({ limitedBy, ...tenant }) => ({ ...tenant, limitedBy: enumValue(TENANT_LIMITS, limitedBy) })),
    tenantCount,
    hasTooManyTenants: hasTooManyTenants === true,
    members: group.members.map(({ name = '', ...member }) => ({ name, ...member })),
    settings: settingsToProto(group.settings),
  };
}

function settingsToProto(settings: GroupSettings): proto.GroupSettings {
  const { filter, order, orderBy, derivedOrder, rateLimit, holdOnPark, ...numbers } = settings;
  return {
    ...numbers,
    ...queuesToProto(settings),
    rateLimit,
    holdOnPark: holdOnPark ? proto.HoldOnPark.ON : proto.HoldOnPark.UNSPECIFIED,
    order: enumValue(GROUP_ORDERS, order),
    orderBy: orderRulesToProto(orderBy),
    derivedOrder: derivedOrder === true,
    filter: filterToProto(filter),
  };
}

function detailsToProto({ failures, copyId: _, ...job }: JobDetails): proto.GetJobResponse {
  return { job: jobToProto({ ...job, key: '', behind: 0, behindComplete: false }), failures: [...failures] };
}

function jobToProto(job: JobInfo & Omit<Job, 'state'>): proto.Job {
  const { priority, tenant } = job;
  return {
    ...job,
    reason: enumValue(JOB_REASONS, job.reason),
    state: enumValue(JOB_STATES, job.state),
    prioritized: priority === undefined ? undefined : { $case: 'priority', value: priority },
    fair: tenant === undefined ? undefined : { $case: 'tenant', value: tenant },
  };
}

function parkedToProto(parked: ParkedEvent): proto.ParkedEvent {
  const { event, copyId } = parked;
  return { ...parked, event: eventToProto(event), copyId: formatEventId(copyId), position: parkedPosition(parked) };
}

function requestFromProto({ request, credit }: proto.ConsumeRequest, call: CallContext): MemberRequest {
  if (request?.$case !== 'settlement') return { join: request?.value, credit };
  return {
    credit,
    settlement: settlementFromProto(request.value, (append) => batchFromProto(uncompressed(append), call)),
  };
}

/**
 * Rejects a compressed batch in a settlement. Settlements are checked on the event loop, and decompressing a large
 * batch would block it.
 */
function uncompressed(append: proto.AppendRequest): proto.AppendRequest {
  if (append.packed === undefined || !isCompressed(append.packed.body)) return append;
  throw invalidArgument('packed.body: only Append and Produce accept a compressed batch');
}

function consumeResponseToProto(answer: MemberAnswer, isPacked: boolean): proto.ConsumeResponse {
  if (answer.kind === 'settled') return settledToProto(answer);
  if (answer.kind === 'deliveries') return deliveriesToProto(answer.deliveries, isPacked);
  if (answer.kind === 'claims') {
    const claims = answer.claims.map(([deliveryId, claim]) => ({ deliveryId, claim }));
    return responseOf({ $case: 'claims', value: { claims } });
  }
  if (answer.kind === 'expired')
    return responseOf({
      $case: 'expired',
      value: {
        deliveryIds: [...answer.ids],
        erasedIds: [...(answer.erasedIds ?? [])],
        cancelled: answer.isCancelled === true,
      },
    });
  if (answer.kind === 'changed')
    return {
      ...responseOf({ $case: 'ackTimeoutMs', value: answer.ackTimeoutMs }),
      full: answer.isFull === true,
      skipped: answer.skipped ?? 0,
      blockedReason: answer.blockedReason ?? '',
    };
  if (answer.kind === 'settings') return responseOf({ $case: 'settings', value: settingsToProto(answer.settings) });
  const { group, incarnation, tracksLeases, followsChanges, defersCommits } = answer;
  const response = { $case: 'joined', value: groupToProto(group) } as const;
  const { leaseMs = 0, deliveryIds = [], cancelled = [] } = answer.worker ?? {};
  const worker = answer.worker && { leaseMs, deliveryIds: [...deliveryIds], cancelled: [...cancelled] };
  return { ...responseOf(response), incarnation, tracksLeases, followsChanges, defersCommits, worker };
}
