import { GROUP_ORDERS, GROUP_SETTING_NAMES, invalidArgument, LIMITS, mapSettings } from '../../base/index.ts';
import { decodeHeader, eventToJson, withoutEmptyLists } from '../../codecs/index.ts';
import type { ParkedEvent } from '../../event/index.ts';
import { formatEventId, parkedPosition, parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { GroupInfo, GroupStart, JobResponse, Service } from '../../service/index.ts';
import type { Channel, StoredFilter } from '../../state-machines/stream/index.ts';
import { receiptToJson } from '../events/append.ts';
import { JSON_TYPE } from '../events/json-texts.ts';
import { timeOf } from '../events/read.ts';
import { ANY_OF, checkSelecting, SUBTREES, TAGS, TEMPLATES } from '../openapi/query-schemas.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json, jsonOf } from '../openapi/response-types.ts';
import type { QueryOf, Schema, ValueOf } from '../openapi/schema.ts';
import { apiRoute, emptyRoute, pathRouteFor } from './api-route.ts';
import { ANSWERS, answersIn, deliveryToJson, responseOf, settlementOf } from './deliveries.ts';
import type { Request, Route } from './route.ts';
import { linkedPage, nextPath, PAGE_QUERY } from './stream-routes.ts';
import { created, streamedList } from './typed-response.ts';

const TEXTS = { type: 'array', items: { type: 'string' } } as const;
const COUNT = { type: 'integer', minimum: 1 } as const;

export const FILTER = {
  type: 'object',
  description: 'docs/reference/filters.md',
  properties: {
    globs: TEXTS,
    exclude: TEXTS,
    types: TEXTS,
    tags: TAGS,
    anyOf: ANY_OF,
    subtrees: SUBTREES,
    templates: TEMPLATES,
    where: TEXTS,
    ignoreCase: { type: 'boolean' },
    skipDotted: { type: 'boolean', description: 'the globs are meant to skip components that start with a dot' },
  },
  checkTogether: checkSelecting,
} as const satisfies Schema;

const NEW_CHANNEL = {
  type: 'object',
  properties: { name: { type: 'string' }, filter: FILTER },
  required: ['name'],
} as const satisfies Schema;

export const START = {
  startAfter: { type: 'string', description: 'start after this event' },
  since: { type: 'string', description: 'start at this time' },
  fromNow: { type: 'boolean', description: 'skip existing events (default: start at the first event)' },
} as const;

const ORDER_RULE = {
  type: 'object',
  properties: {
    namespace: { type: 'string', description: 'a template', examples: ['/orders/{id}'] },
    tag: { type: 'string', description: 'a tag prefix' },
  },
} as const satisfies Schema;

const RATE_LIMIT = {
  type: ['object', 'null'],
  description: 'at most max deliveries in any period of perMs, for all consumers together; null for no limit',
  properties: { max: COUNT, perMs: COUNT },
  required: ['max', 'perMs'],
} as const satisfies Schema;

/** The settings that decide which event is next. Webhooks have them too. */
export const ORDERING = {
  order: { type: 'string', enum: GROUP_ORDERS },
  orderBy: { type: 'array', description: 'ordering keys other than the namespace', items: ORDER_RULE },
  priorities: {
    type: ['array', 'null'],
    description: 'up to 8 filters, most urgent first; other jobs come last; null removes them',
    items: FILTER,
  },
  fairness: {
    type: ['object', 'null'],
    description: 'gives turns to the tenants that "by" names, with optional limits for each; null removes it',
    properties: { by: ORDER_RULE, maxInFlight: COUNT, rateLimit: RATE_LIMIT },
    required: ['by'],
  },
} as const;

const SETTINGS = {
  filter: FILTER,
  ...ORDERING,
  ...mapSettings(GROUP_SETTING_NAMES, () => COUNT),
  rateLimit: RATE_LIMIT,
  holdOnPark: { type: 'boolean', description: "a parked event holds its key's later events" },
} as const;

const NEW_GROUP = {
  type: 'object',
  properties: { name: { type: 'string' }, settings: { type: 'object', properties: SETTINGS }, ...START },
  required: ['name'],
} as const satisfies Schema;
const GROUP_CHANGES = { type: 'object', properties: SETTINGS } as const satisfies Schema;
const RESET = { type: 'object', properties: START } as const satisfies Schema;

const PULL = {
  type: 'object',
  properties: {
    limit: {
      type: 'integer',
      minimum: 1,
      maximum: LIMITS.groupMemberEvents,
      description: 'maximum number of events (default: 100)',
    },
    waitMs: {
      type: 'integer',
      minimum: 0,
      maximum: LIMITS.httpPullMs,
      description: 'time to wait for the first event (default: 0)',
    },
  },
} as const satisfies Schema;

const PARKED_QUERY = {
  glob: { ...TEXTS, description: 'original namespaces of the events' },
  limit: { type: 'integer', minimum: 1, description: 'maximum number of events, earliest parked first' },
} as const;
const PARKED_PAGE_QUERY = {
  ...PARKED_QUERY,
  limit: { ...PAGE_QUERY.limit },
  after: { type: 'string', description: 'start after the event with this copyId' },
  afterPosition: {
    type: 'integer',
    minimum: 1,
    description: 'set in "next": finds that event after its copy has moved',
  },
} as const;
const UNPARK_QUERY = {
  ...PARKED_QUERY,
  copyId: { ...TEXTS, description: 'only the parked events with these copy ids' },
  dryRun: { type: 'boolean', description: 'count the events without changing anything' },
} as const;

export const RELEASE_QUERY = {
  dropUnfinished: { type: 'boolean', description: "confirm the loss of unfinished jobs past the stream's limits" },
} as const;

const PULLED_EVENTS = 100;

const CHANNELS = '/v1/streams/{stream}/channels';
const GROUPS = '/v1/streams/{stream}/groups';

const groupRoute = pathRouteFor(responses.GROUP, groupToJson);

export function channelRoutes({ channels }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      CHANNELS,
      OPERATIONS.listChannels,
      { summary: 'List channels', response: responses.CHANNELS, query: PAGE_QUERY },
      async ({ caller, names, publicPath, query: text, signal }, query) => {
        const { stream } = names;
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await channels.list(caller, { stream }, signal), query, path);
        return { channels: items.map(channelToJson), next };
      },
    ),
    apiRoute(
      'POST',
      CHANNELS,
      OPERATIONS.createChannel,
      { summary: 'Create a channel', response: responses.CHANNEL, body: { [JSON_TYPE]: NEW_CHANNEL } },
      async ({ caller, names, body }) =>
        created(channelToJson(await channels.create(caller, { ...names, ...(await body.json(NEW_CHANNEL)) }))),
    ),
    apiRoute(
      'GET',
      `${CHANNELS}/{name}`,
      OPERATIONS.getChannel,
      { summary: 'Get a channel', response: responses.CHANNEL },
      async ({ caller, names, signal }) => channelToJson(await channels.show(caller, names, signal)),
    ),
    emptyRoute('DELETE', `${CHANNELS}/{name}`, OPERATIONS.deleteChannel, 'Delete a channel', channels.delete),
  ];
}

export function groupRoutes({ groups }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      GROUPS,
      OPERATIONS.listGroups,
      { summary: 'List consumer groups', response: responses.GROUPS, query: PAGE_QUERY },
      async ({ caller, names, publicPath, query: text }, query) => {
        const { stream } = names;
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await groups.list(caller, { stream }), query, path);
        return { groups: items.map(groupToJson), next };
      },
    ),
    apiRoute(
      'POST',
      GROUPS,
      OPERATIONS.createGroup,
      { summary: 'Create a consumer group', response: responses.GROUP, body: { [JSON_TYPE]: NEW_GROUP } },
      async ({ caller, names, body }) => {
        const { name, settings = {}, ...start } = await body.json(NEW_GROUP);
        const request = { ...names, name, settings, start: startOf(start) };
        const group = await groups.create(caller, request);
        return created(groupToJson(group));
      },
    ),
    groupRoute(
      'GET',
      `${GROUPS}/{name}`,
      OPERATIONS.getGroup,
      "Get a consumer group's progress and consumers",
      groups.show,
    ),
    apiRoute(
      'PATCH',
      `${GROUPS}/{name}`,
      OPERATIONS.setGroup,
      {
        summary: 'Update a consumer group; omitted settings are unchanged',
        response: responses.GROUP,
        body: { [JSON_TYPE]: GROUP_CHANGES },
        query: RELEASE_QUERY,
      },
      async ({ caller, names, body }, query) => {
        const settings = await body.json(GROUP_CHANGES);
        const group = await groups.change(caller, { ...names, ...query, settings, guardsNamespaces: true });
        return groupToJson(group);
      },
    ),
    apiRoute(
      'DELETE',
      `${GROUPS}/{name}`,
      OPERATIONS.deleteGroup,
      { summary: 'Delete a consumer group', query: RELEASE_QUERY },
      async ({ caller, names }, query) => {
        await groups.delete(caller, { ...names, ...query });
        return {};
      },
    ),
    apiRoute(
      'POST',
      `${GROUPS}/{name}/reset`,
      OPERATIONS.resetGroup,
      {
        summary: "Reset a consumer group's position",
        response: responses.GROUP,
        body: { [JSON_TYPE]: RESET },
        query: RELEASE_QUERY,
      },
      async ({ caller, names, body }, query) => {
        const start = startOf(await body.json(RESET));
        return groupToJson(await groups.reset(caller, { ...names, ...query, start }));
      },
    ),
    groupRoute('POST', `${GROUPS}/{name}/pause`, OPERATIONS.pauseGroup, 'Pause a consumer group', groups.pause),
    groupRoute('POST', `${GROUPS}/{name}/resume`, OPERATIONS.resumeGroup, 'Resume a consumer group', groups.resume),
    // Consumers that cannot keep a stream open pull in one request and acknowledge in another.
    apiRoute(
      'POST',
      `${GROUPS}/{name}/pull`,
      OPERATIONS.consume,
      {
        id: 'pull',
        countsAs: 'websockets',
        summary: 'Pull events from a consumer group',
        response: responses.DELIVERIES,
        body: { [JSON_TYPE]: PULL },
      },
      async ({ caller, names, body, signal }) => {
        const { limit = PULLED_EVENTS, waitMs = 0 } = await body.json(PULL);
        const deliveries = await groups.pull(caller, { ...names, limit, waitMs }, signal);
        return { deliveries: deliveries.map(deliveryToJson) };
      },
    ),
    apiRoute(
      'POST',
      `${GROUPS}/{name}/ack`,
      OPERATIONS.consume,
      {
        id: 'acknowledge',
        summary: 'Acknowledge, retry, postpone, park, release or extend deliveries, or respond to one with events',
        response: responses.ACKNOWLEDGED,
        body: { [JSON_TYPE]: ANSWERS },
      },
      async ({ caller, names, headers, body }) => {
        const { answers: value, sent } = await answersIn(body);
        const response = responseOf(value, sent);
        if (response === undefined) {
          await groups.settle(caller, {
            ...names,
            ...settlementOf(value),
          });
          return {};
        }
        const receipt = await groups.respond(caller, { ...names, response: withKeyHeader(response, headers) });
        return receiptToJson(receipt);
      },
    ),
    apiRoute(
      'GET',
      `${GROUPS}/{name}/parked`,
      OPERATIONS.listParked,
      { summary: 'List parked events', response: responses.PARKED, query: PARKED_PAGE_QUERY },
      async ({ caller, names, publicPath, query: text, signal }, query) => {
        const { stream, name: group } = names;
        const { limit = LIMITS.httpPageEvents, glob: globs, after: afterCopyId = '', afterPosition = 0 } = query;
        const request = { stream, group, limit, ...(globs && { globs }), afterCopyId, afterPosition };
        return streamedList('parked', parkedToJson, async ({ add, whenOpen }) => {
          const next = new URLSearchParams(text);
          let count = 0;
          const send = (events: readonly ParkedEvent[]): Promise<void> | undefined => {
            count += events.length;
            for (const last of events.slice(-1)) {
              next.set('after', formatEventId(last.copyId));
              next.set('afterPosition', String(parkedPosition(last)));
            }
            return add(events);
          };
          await groups.parked(caller, request, { send, whenOpen }, signal);
          return { next: count < limit ? undefined : `${publicPath}?${next}` };
        });
      },
    ),
    apiRoute(
      'POST',
      `${GROUPS}/{name}/parked/replay`,
      OPERATIONS.replayParked,
      { summary: 'Replay parked events', response: responses.UNPARKED, query: UNPARK_QUERY },
      async ({ caller, names }, query) => ({ count: await groups.replay(caller, unparkingOf(names, query)) }),
    ),
    apiRoute(
      'DELETE',
      `${GROUPS}/{name}/parked`,
      OPERATIONS.dropParked,
      { summary: 'Drop parked events', response: responses.UNPARKED, query: UNPARK_QUERY },
      async ({ caller, names }, query) => ({ count: await groups.drop(caller, unparkingOf(names, query)) }),
    ),
  ];
}

/** A caller that knows the route for appends may send its header, which must not be ignored. */
function withKeyHeader(response: JobResponse, headers: Request['headers']): JobResponse {
  const key = headers['idempotency-key'];
  if (key === undefined) return response;
  if (response.idempotencyKey !== undefined)
    throw invalidArgument('idempotencyKey: is also in the header Idempotency-Key; specify it once');
  return { ...response, idempotencyKey: decodeHeader(String(key)) };
}

function unparkingOf(
  names: Request<'stream' | 'name'>['names'],
  { glob: globs, copyId: copyIds, ...terms }: QueryOf<typeof UNPARK_QUERY>,
): Parameters<Service['groups']['drop']>[1] {
  const { stream, name: group } = names;
  return { stream, group, ...(globs && { globs }), ...(copyIds && { copyIds }), ...terms };
}

export function startOf({ startAfter, since, fromNow = false }: ValueOf<typeof RESET>): GroupStart {
  const sinceMs = timeOf(since, 'since');
  if ([startAfter !== undefined, sinceMs !== undefined, fromNow].filter(Boolean).length > 1)
    throw invalidArgument('startAfter: specify one of startAfter, since and fromNow');
  if (startAfter !== undefined) return { after: parseEventId(startAfter, 'startAfter') };
  if (sinceMs !== undefined) return { sinceMs };
  return fromNow ? 'end' : 'beginning';
}

function groupToJson(info: GroupInfo): Json<typeof responses.GROUP> {
  const settings = { ...info.settings, priorities: prioritiesToJson(info.settings) };
  return declaredFields(responses.GROUP, { ...info, settings });
}

/** A filter has no empty lists here, so that it can be sent back. */
export function prioritiesToJson({ priorities }: GroupInfo['settings']): Partial<StoredFilter>[] | undefined {
  return priorities?.map(({ ignoreCase, guardsDots: _, skipDotted: __, ...lists }) => ({
    ...withoutEmptyLists(lists),
    ...(ignoreCase && { ignoreCase }),
  }));
}

function parkedToJson({ event, copyId, parkedMs, attempts, reason }: ParkedEvent): Json<typeof responses.PARKED_EVENT> {
  return jsonOf(responses.PARKED_EVENT, {
    event: eventToJson(event),
    attempts,
    reason,
    copyId: formatEventId(copyId),
    parked: new Date(parkedMs).toISOString(),
  });
}

function channelToJson(channel: Channel): Json<typeof responses.CHANNEL> {
  return declaredFields(responses.CHANNEL, channel);
}
