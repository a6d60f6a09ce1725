import { FlotillaError, invalidArgument } from '../../base/index.js';
import { parseEventId } from '../../event/index.js';
import type { ProjectionStatus, Service } from '../../service/index.js';
import { filterToProto } from '../../wire/index.js';
import { JSON_TYPE } from '../events/json-texts.js';
import * as answers from '../openapi/response-schemas.js';
import type { Schema, ValueOf } from '../openapi/schema.js';
import { FILTER, named } from './group-routes.js';
import { apiRoute, json, type Request, type Route } from './route.js';
import { linkedPage, nextPath, PAGE_QUERY } from './stream-routes.js';

const PROJECTIONS = '/v1/streams/{stream}/projections';

const NEW_FILTER = { ...FILTER, description: 'replaces the stored filter' } as const;

const REBUILD = {
  type: 'object',
  properties: {
    history: {
      type: 'string',
      enum: ['complete', 'partial'],
      description: 'partial also rebuilds if retention has removed events (default: complete)',
    },
    filter: NEW_FILTER,
  },
} as const satisfies Schema;

const SEEK = {
  type: 'object',
  properties: { startAfter: { type: 'string', description: 'continue after this event' }, filter: NEW_FILTER },
  required: ['startAfter'],
} as const satisfies Schema;

const SKIP = {
  type: 'object',
  properties: { eventId: { type: 'string', description: 'default: the event that the projection is failing on' } },
} as const satisfies Schema;

export function projectionRoutes({ projections }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      PROJECTIONS,
      {
        call: 'ProjectionService/ListProjections',
        summary: 'List projections',
        answer: answers.PROJECTIONS,
        query: PAGE_QUERY,
      },
      async ({ caller, names, publicPath, query: text }, query) => {
        const { stream } = named(names);
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await projections.list(caller, { stream }), query, path);
        return json(200, { projections: items.map(projectionToJson), next });
      },
    ),
    apiRoute(
      'GET',
      `${PROJECTIONS}/{name}`,
      {
        call: 'ProjectionService/GetProjection',
        summary: "Get a projection's state, lag and last failure",
        answer: answers.PROJECTION,
      },
      async ({ caller, names }) =>
        json(200, projectionToJson(await projections.show(caller, { ...named(names), waitFor: '' }))),
    ),
    apiRoute(
      'DELETE',
      `${PROJECTIONS}/{name}`,
      { call: 'ProjectionService/DeleteProjection', summary: 'Delete a projection and end its instances' },
      async ({ caller, names }) => {
        await projections.delete(caller, named(names));
        return json(200, {});
      },
    ),
    ...repairRoutes(projections),
  ];
}

function repairRoutes(projections: Service['projections']): Route[] {
  const reset = async ({ caller, names }: Request, terms: Partial<ValueOf<typeof REBUILD> & ValueOf<typeof SEEK>>) => {
    const { startAfter = '', history, filter } = terms;
    const start = { startAfter, allowPartial: history === 'partial', growFilter: false };
    await projections.reset(caller, { ...named(names), ...start, filter: filter && filterToProto(filter) });
    return json(200, {});
  };
  return [
    apiRoute(
      'POST',
      `${PROJECTIONS}/{name}/rebuild`,
      {
        call: 'ProjectionService/ResetProjection',
        id: 'rebuildProjection',
        summary: 'Make a projection clear its read model and start from the first event',
        body: { [JSON_TYPE]: REBUILD },
      },
      async (request) => await reset(request, await request.body.json(REBUILD)),
    ),
    apiRoute(
      'POST',
      `${PROJECTIONS}/{name}/seek`,
      {
        call: 'ProjectionService/ResetProjection',
        id: 'seekProjection',
        summary: "Move a projection's checkpoint and keep its read model",
        body: { [JSON_TYPE]: SEEK },
      },
      async (request) => {
        const terms = await request.body.json(SEEK);
        // An empty id would request a rebuild.
        if (terms.startAfter === '') throw invalidArgument('startAfter: must be an event id');
        return await reset(request, terms);
      },
    ),
    apiRoute(
      'POST',
      `${PROJECTIONS}/{name}/skip`,
      {
        call: 'ProjectionService/SkipProjectionEvent',
        summary: 'Make a projection leave out one event',
        answer: answers.SKIPPED_EVENT,
        body: { [JSON_TYPE]: SKIP },
      },
      async ({ caller, names, body }) => {
        const { eventId } = await body.json(SKIP);
        if (eventId !== undefined) parseEventId(eventId, 'eventId');
        return json(200, { eventId: await projections.skip(caller, { ...named(names), eventId: eventId ?? '' }) });
      },
    ),
  ];
}

function projectionToJson(status: ProjectionStatus): Record<string, unknown> {
  const { name, filter, checkpoint, instance, details, health } = status;
  if (details === undefined || health === undefined)
    throw new FlotillaError('UPGRADE_NEEDED', "a projection's state requires cluster version 5; upgrade all nodes");
  const { failure, skipped, missedEvent } = details;
  return {
    name,
    ...health,
    checkpoint: checkpoint || undefined,
    instance: instance || undefined,
    failure: failure && {
      message: failure.message || undefined,
      eventId: failure.eventId || undefined,
      since: new Date(failure.sinceMs).toISOString(),
      last: new Date(failure.lastMs).toISOString(),
      attempts: failure.attempts,
    },
    skipped,
    missedEvent: missedEvent || undefined,
    filter,
  };
}
