import { GROUP_ORDERS, GROUP_SETTING_NAMES, invalidArgument, LIMITS, mapSettings } from '../../base/index.js';
import { formatEventId, parseEventId } from '../../event/index.js';
import { backlogOf, type GroupInfo, type GroupStart, type Service } from '../../service/index.js';
import type { ParkedEvent } from '../../stream/index.js';
import { eventToJson } from '../../wire/index.js';
import { JSON_TYPE } from '../events/json-texts.js';
import { timeOf } from '../events/read.js';
import { ANY_OF, checkIncluded, SUBTREES, TAGS, TEMPLATES } from '../openapi/query-schemas.js';
import * as answers from '../openapi/response-schemas.js';
import type { QueryOf, Schema, ValueOf } from '../openapi/schema.js';
import { ANSWERS, deliveryToJson, settlementOf } from './deliveries.js';
import { apiRoute, json, type Request, type Route } from './route.js';
import { linkedPage, listResponse, nextPath, PAGE_QUERY } from './stream-routes.js';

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
  },
  checkTogether: checkIncluded,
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

export const ORDER_BY = {
  type: 'array',
  description: 'ordering keys other than the namespace',
  items: {
    type: 'object',
    properties: {
      namespace: { type: 'string', description: 'a template', examples: ['/orders/{id}'] },
      tag: { type: 'string', description: 'a tag prefix' },
    },
  },
} as const satisfies Schema;

const SETTINGS = {
  filter: FILTER,
  order: { type: 'string', enum: GROUP_ORDERS },
  orderBy: ORDER_BY,
  ...mapSettings(GROUP_SETTING_NAMES, () => COUNT),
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
} as const;
const UNPARK_QUERY = {
  ...PARKED_QUERY,
  copyId: { ...TEXTS, description: 'only the parked events with these copy ids' },
  dryRun: { type: 'boolean', description: 'count the events without changing anything' },
} as const;

const CHANNELS = '/v1/streams/{stream}/channels';
const GROUPS = '/v1/streams/{stream}/groups';

/** Returns the stream name and the consumer group or channel name. Names that are not in the path are empty. */
export function named({ stream = '', name = '' }: Request['names']): {
  readonly stream: string;
  readonly name: string;
} {
  return { stream, name };
}

export function channelRoutes({ channels }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      CHANNELS,
      {
        call: 'ChannelService/ListChannels',
        summary: 'List channels',
        answer: answers.CHANNELS,
        query: PAGE_QUERY,
      },
      async ({ caller, names, publicPath, query: text, signal }, query) => {
        const { stream } = named(names);
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await channels.list(caller, { stream }, signal), query, path);
        return json(200, { channels: items, next });
      },
    ),
    apiRoute(
      'POST',
      CHANNELS,
      {
        call: 'ChannelService/CreateChannel',
        summary: 'Create a channel',
        answer: answers.CHANNEL,
        body: { [JSON_TYPE]: NEW_CHANNEL },
      },
      async ({ caller, names, body }) =>
        json(201, await channels.create(caller, { ...named(names), ...(await body.json(NEW_CHANNEL)) })),
    ),
    apiRoute(
      'GET',
      `${CHANNELS}/{name}`,
      { call: 'ChannelService/GetChannel', summary: 'Get a channel', answer: answers.CHANNEL },
      async ({ caller, names, signal }) => json(200, await channels.show(caller, named(names), signal)),
    ),
    apiRoute(
      'DELETE',
      `${CHANNELS}/{name}`,
      { call: 'ChannelService/DeleteChannel', summary: 'Delete a channel' },
      async ({ caller, names }) => {
        await channels.delete(caller, named(names));
        return json(200, {});
      },
    ),
  ];
}

export function groupRoutes({ groups }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      GROUPS,
      {
        call: 'GroupService/ListGroups',
        summary: 'List consumer groups',
        answer: answers.GROUPS,
        query: PAGE_QUERY,
      },
      async ({ caller, names, publicPath, query: text }, query) => {
        const { stream } = named(names);
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await groups.list(caller, { stream }), query, path);
        return json(200, { groups: items.map(groupToJson), next });
      },
    ),
    apiRoute(
      'POST',
      GROUPS,
      {
        call: 'GroupService/CreateGroup',
        summary: 'Create a consumer group',
        answer: answers.GROUP,
        body: { [JSON_TYPE]: NEW_GROUP },
      },
      async ({ caller, names, body }) => {
        const { name, settings = {}, ...start } = await body.json(NEW_GROUP);
        const request = { ...named(names), name, settings, start: startOf(start) };
        return json(201, groupToJson(await groups.create(caller, request)));
      },
    ),
    apiRoute(
      'GET',
      `${GROUPS}/{name}`,
      {
        call: 'GroupService/GetGroup',
        summary: "Get a consumer group's progress and consumers",
        answer: answers.GROUP,
      },
      async ({ caller, names }) => json(200, groupToJson(await groups.show(caller, named(names)))),
    ),
    apiRoute(
      'PATCH',
      `${GROUPS}/{name}`,
      {
        call: 'GroupService/SetGroup',
        summary: 'Update a consumer group; omitted settings are unchanged',
        answer: answers.GROUP,
        body: { [JSON_TYPE]: GROUP_CHANGES },
      },
      async ({ caller, names, body }) => {
        const settings = await body.json(GROUP_CHANGES);
        return json(200, groupToJson(await groups.change(caller, { ...named(names), settings })));
      },
    ),
    apiRoute(
      'DELETE',
      `${GROUPS}/{name}`,
      { call: 'GroupService/DeleteGroup', summary: 'Delete a consumer group' },
      async ({ caller, names }) => {
        await groups.delete(caller, named(names));
        return json(200, {});
      },
    ),
    resetRoute(groups),
    ...pauseRoutes(groups),
    ...consumerRoutes(groups),
    ...parkedRoutes(groups),
  ];
}

function pauseRoutes(groups: Service['groups']): Route[] {
  return [
    apiRoute(
      'POST',
      `${GROUPS}/{name}/pause`,
      { call: 'GroupService/PauseGroup', summary: 'Pause a consumer group', answer: answers.GROUP },
      async ({ caller, names }) => json(200, groupToJson(await groups.pause(caller, named(names)))),
    ),
    apiRoute(
      'POST',
      `${GROUPS}/{name}/resume`,
      { call: 'GroupService/ResumeGroup', summary: 'Resume a consumer group', answer: answers.GROUP },
      async ({ caller, names }) => json(200, groupToJson(await groups.resume(caller, named(names)))),
    ),
  ];
}

function resetRoute(groups: Service['groups']): Route {
  return apiRoute(
    'POST',
    `${GROUPS}/{name}/reset`,
    {
      call: 'GroupService/ResetGroup',
      summary: "Reset a consumer group's position",
      answer: answers.GROUP,
      body: { [JSON_TYPE]: RESET },
    },
    async ({ caller, names, body }) => {
      const start = startOf(await body.json(RESET));
      return json(200, groupToJson(await groups.reset(caller, { ...named(names), start })));
    },
  );
}

/** Routes for consumers that cannot keep a stream open. They pull in one request and acknowledge in another. */
function consumerRoutes(groups: Service['groups']): Route[] {
  return [
    apiRoute(
      'POST',
      `${GROUPS}/{name}/pull`,
      {
        call: 'GroupService/Consume',
        id: 'pull',
        summary: 'Pull events from a consumer group',
        answer: answers.DELIVERIES,
        body: { [JSON_TYPE]: PULL },
      },
      async ({ caller, names, body, signal }) => {
        const { limit = PULLED_EVENTS, waitMs = 0 } = await body.json(PULL);
        const deliveries = await groups.pull(caller, { ...named(names), limit, waitMs }, signal);
        return json(200, { deliveries: deliveries.map(deliveryToJson) });
      },
    ),
    apiRoute(
      'POST',
      `${GROUPS}/{name}/ack`,
      {
        call: 'GroupService/Consume',
        id: 'acknowledge',
        summary: 'Acknowledge, retry, park, release or extend deliveries',
        body: { [JSON_TYPE]: ANSWERS },
      },
      async ({ caller, names, body }) => {
        await groups.settle(caller, { ...named(names), ...settlementOf(await body.json(ANSWERS)) });
        return json(200, {});
      },
    ),
  ];
}

const PULLED_EVENTS = 100;

function parkedRoutes(groups: Service['groups']): Route[] {
  return [
    apiRoute(
      'GET',
      `${GROUPS}/{name}/parked`,
      {
        call: 'GroupService/ListParked',
        summary: 'List parked events',
        answer: answers.PARKED,
        query: PARKED_PAGE_QUERY,
      },
      async (
        { caller, names, publicPath, query: text, signal },
        { limit = LIMITS.httpPageEvents, glob: globs, after },
      ) => {
        const { stream, name: group } = named(names);
        const terms = {
          stream,
          group,
          limit,
          ...(globs && { globs }),
          ...(after !== undefined && { afterCopyId: after }),
        };
        const path = nextPath(publicPath, text);
        const keyOf = ({ copyId }: ParkedEvent): string => formatEventId(copyId);
        return listResponse('parked', groups.parked(caller, terms, signal), {
          limit,
          toJson: parkedToJson,
          keyOf,
          path,
        });
      },
    ),
    apiRoute(
      'POST',
      `${GROUPS}/{name}/parked/replay`,
      {
        call: 'GroupService/ReplayParked',
        summary: 'Replay parked events',
        answer: answers.UNPARKED,
        query: UNPARK_QUERY,
      },
      async ({ caller, names }, query) => json(200, { count: await groups.replay(caller, unparkingOf(names, query)) }),
    ),
    apiRoute(
      'DELETE',
      `${GROUPS}/{name}/parked`,
      {
        call: 'GroupService/DropParked',
        summary: 'Drop parked events',
        answer: answers.UNPARKED,
        query: UNPARK_QUERY,
      },
      async ({ caller, names }, query) => json(200, { count: await groups.drop(caller, unparkingOf(names, query)) }),
    ),
  ];
}

function unparkingOf(
  names: Request['names'],
  { glob: globs, copyId: copyIds, ...terms }: QueryOf<typeof UNPARK_QUERY>,
): Parameters<Service['groups']['drop']>[1] {
  const { stream, name: group } = named(names);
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

function groupToJson(info: GroupInfo): Record<string, unknown> {
  const { position: _, failing = 0, declined = 0, ...group } = info;
  return { ...group, paused: info.paused ?? false, failing, declined, ...backlogOf(info) };
}

function parkedToJson({ event, copyId, parkedMs, ...parked }: ParkedEvent): Record<string, unknown> {
  return {
    event: eventToJson(event),
    ...parked,
    copyId: formatEventId(copyId),
    parked: new Date(parkedMs).toISOString(),
  };
}
