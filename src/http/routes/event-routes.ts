import { LIMITS } from '../../base/index.ts';
import { eventToJson } from '../../codecs/index.ts';
import { formatEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Service, TracedEvent } from '../../service/index.ts';
import { append } from '../events/append.ts';
import { enqueue } from '../events/enqueue.ts';
import { CLOUD_EVENT_TYPE, CLOUD_EVENTS_TYPE } from '../events/event-texts.ts';
import { JSON_TYPE, NDJSON_TYPE } from '../events/json-texts.ts';
import { EVENT_STREAM_TYPE, EVENTS_QUERY, read } from '../events/read.ts';
import { CLOUD_EVENT, EVENT, NEW_EVENT } from '../openapi/event-json-schema.ts';
import * as responses from '../openapi/response-schemas.ts';
import { type Json, jsonOf } from '../openapi/response-types.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';
import { streamedList } from './typed-response.ts';

const TRACE_QUERY = {
  up: { type: 'boolean', description: 'return ancestors instead of descendants' },
  depth: { type: 'integer', minimum: 1, description: 'maximum number of levels' },
  limit: { type: 'integer', minimum: 1, maximum: LIMITS.tracedEvents, description: 'maximum number of events' },
} as const;

const APPEND_QUERY = {
  atomic: {
    type: 'boolean',
    description: 'if false, append each event independently and return one result line per event',
  },
  firstSentMsAgo: { type: 'integer', minimum: 0, description: 'on a retry, the age of the first attempt' },
} as const;

const APPEND_HEADERS = {
  'Idempotency-Key': { type: 'string', description: 'send the same key with each retry to prevent duplicates' },
  'Append-Condition': {
    type: 'string',
    description:
      'reject the append if a matching event exists; UTF-8 JSON such as {"globs":["/users/ann"]} or ' +
      '{"anyOf":[{"tags":["course:c1"]}],"after":"12.1"}; repeatable',
  },
} as const;

const APPEND_BODY = {
  [JSON_TYPE]: { anyOf: [NEW_EVENT, responses.listOf(NEW_EVENT)] },
  [NDJSON_TYPE]: NEW_EVENT,
  [CLOUD_EVENT_TYPE]: CLOUD_EVENT,
  [CLOUD_EVENTS_TYPE]: responses.listOf(CLOUD_EVENT),
} as const;

function enqueueRoute(events: Service['events']): Route {
  const description = "if the event's namespace has an unfinished job, append nothing and return it with status 200";
  return apiRoute(
    'POST',
    '/v1/streams/{stream}/groups/{name}/jobs',
    OPERATIONS.append,
    {
      id: 'enqueueJobs',
      summary: 'Append events, if this consumer group selects them all',
      response: responses.ENQUEUED,
      query: { unique: { type: 'boolean', description }, firstSentMsAgo: APPEND_QUERY.firstSentMsAgo },
      headers: APPEND_HEADERS,
      body: APPEND_BODY,
    },
    (request, query) => enqueue({ events }, request, query),
  );
}

export function eventRoutes({ events, definitions, traces }: Service): Route[] {
  return [
    apiRoute(
      'POST',
      '/v1/streams/{stream}/events',
      OPERATIONS.append,
      {
        summary: 'Append one event, an array of events or NDJSON',
        response: responses.APPENDED,
        query: APPEND_QUERY,
        headers: APPEND_HEADERS,
        body: APPEND_BODY,
        otherResponses: { [NDJSON_TYPE]: responses.APPENDED_LINE },
      },
      (request, query) => append({ events, definitions }, request, query),
    ),
    enqueueRoute(events),
    apiRoute(
      'GET',
      '/v1/streams/{stream}/events',
      OPERATIONS.read,
      {
        summary: 'Read a page of events, or follow them as server-sent events (SSE)',
        response: responses.EVENTS,
        query: EVENTS_QUERY,
        headers: { 'Last-Event-ID': { type: 'string', description: 'SSE only: resume after this event' } },
        otherResponses: {
          [NDJSON_TYPE]: EVENT,
          [EVENT_STREAM_TYPE]: { type: 'string', description: 'each message contains one event as JSON' },
          [CLOUD_EVENTS_TYPE]: responses.listOf(CLOUD_EVENT),
        },
      },
      async (request, query) => read(events, request, query),
    ),
    apiRoute(
      'GET',
      '/v1/streams/{stream}/events/{id}',
      OPERATIONS.getEvent,
      { summary: 'Get an event', response: EVENT },
      async ({ caller, names, signal }) => {
        const { stream, id } = names;
        return eventToJson(await events.get(caller, { stream, id }, signal));
      },
    ),
    apiRoute(
      'GET',
      '/v1/streams/{stream}/events/{id}/trace',
      OPERATIONS.trace,
      { summary: "Trace an event's descendants or ancestors", response: responses.TRACE, query: TRACE_QUERY },
      async ({ caller, names, signal }, query) => {
        const { stream, id } = names;
        return streamedList('events', tracedToJson, async (list) => {
          let truncated = false;
          for await (const part of traces.trace(caller, { stream, id, ...query }, signal)) {
            truncated = part.truncated;
            await list.add(part.events);
          }
          return { truncated };
        });
      },
    ),
  ];
}

function tracedToJson(event: TracedEvent): Json<typeof responses.TRACED_EVENT> {
  return jsonOf(responses.TRACED_EVENT, {
    id: formatEventId(event.id),
    parentId: event.parentId && formatEventId(event.parentId),
    timestamp: new Date(event.timestampMs).toISOString(),
    namespace: event.namespace,
    type: event.type,
    depth: event.depth,
  });
}
