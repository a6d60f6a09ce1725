import { invalidArgument, present } from '../../base/index.ts';
import { filterToProto } from '../../codecs/index.ts';
import { parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { ProjectionStatus, Service } from '../../service/index.ts';
import { JSON_TYPE } from '../events/json-texts.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json } from '../openapi/response-types.ts';
import type { Schema, ValueOf } from '../openapi/schema.ts';
import { apiRoute, emptyRoute } from './api-route.ts';
import { FILTER } from './group-routes.ts';
import type { Request, Route } from './route.ts';
import { linkedPage, nextPath, PAGE_QUERY } from './stream-routes.ts';

const PROJECTIONS = '/v1/streams/{stream}/projections';

const NEW_FILTER = { ...FILTER, description: 'replaces the stored filter' } as const;

const REBUILD = {
  type: 'object',
  properties: {
    history: {
      type: 'string',
      enum: ['complete', 'partial'],
      description: 'partial also rebuilds if retention has removed events (default: as set for the stream)',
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
  const reset = async (
    { caller, names }: Request<'stream' | 'name'>,
    terms: Partial<ValueOf<typeof REBUILD> & ValueOf<typeof SEEK>>,
  ) => {
    const { startAfter = '', history, filter } = terms;
    const start = {
      startAfter,
      allowPartial: history === 'partial',
      ...(history === undefined && { usesStreamHistory: true }),
      growFilter: false,
    };
    await projections.reset(caller, { ...names, ...start, filter: filter && filterToProto(filter) });
    return {};
  };
  return [
    apiRoute(
      'GET',
      PROJECTIONS,
      OPERATIONS.listProjections,
      { summary: 'List projections', response: responses.PROJECTIONS, query: PAGE_QUERY },
      async ({ caller, names, publicPath, query: text }, query) => {
        const { stream } = names;
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await projections.list(caller, { stream }), query, path);
        return { projections: items.map(projectionToJson), next };
      },
    ),
    apiRoute(
      'GET',
      `${PROJECTIONS}/{name}`,
      OPERATIONS.getProjection,
      { summary: "Get a projection's state, lag and last failure", response: responses.PROJECTION },
      async ({ caller, names }) => projectionToJson(await projections.show(caller, { ...names, waitFor: '' })),
    ),
    emptyRoute(
      'DELETE',
      `${PROJECTIONS}/{name}`,
      OPERATIONS.deleteProjection,
      'Delete a projection and end its instances',
      projections.delete,
    ),
    apiRoute(
      'POST',
      `${PROJECTIONS}/{name}/rebuild`,
      OPERATIONS.resetProjection,
      {
        id: 'rebuildProjection',
        summary: 'Make a projection clear its read model and start from the first event',
        body: { [JSON_TYPE]: REBUILD },
      },
      async (request) => await reset(request, await request.body.json(REBUILD)),
    ),
    apiRoute(
      'POST',
      `${PROJECTIONS}/{name}/seek`,
      OPERATIONS.resetProjection,
      {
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
      OPERATIONS.skipProjectionEvent,
      {
        summary: 'Make a projection leave out one event',
        response: responses.SKIPPED_EVENT,
        body: { [JSON_TYPE]: SKIP },
      },
      async ({ caller, names, body }) => {
        const { eventId } = await body.json(SKIP);
        if (eventId !== undefined) parseEventId(eventId, 'eventId');
        return { eventId: await projections.skip(caller, { ...names, eventId: eventId ?? '' }) };
      },
    ),
    emptyRoute(
      'POST',
      `${PROJECTIONS}/{name}/missed/replay`,
      OPERATIONS.replayProjectionMissed,
      'Make a projection handle the events that were passed before the filter matched them',
      projections.replayMissed,
    ),
    emptyRoute(
      'POST',
      `${PROJECTIONS}/{name}/missed/drop`,
      OPERATIONS.dropProjectionMissed,
      'Let a projection do without the events that were passed before the filter matched them',
      projections.dropMissed,
    ),
  ];
}

function projectionToJson(status: ProjectionStatus): Json<typeof responses.PROJECTION> {
  const { name, filter, checkpoint, instance } = status;
  const { failure, skipped, missedEvent } = status.details;
  return declaredFields(responses.PROJECTION, {
    ...present(status.health, 'the status lacks its health'),
    name,
    checkpoint: checkpoint || undefined,
    instance: instance || undefined,
    failure: failure && {
      message: failure.message || undefined,
      stack: failure.stack || undefined,
      eventId: failure.eventId || undefined,
      since: new Date(failure.sinceMs).toISOString(),
      last: new Date(failure.lastMs).toISOString(),
      attempts: failure.attempts,
      endsRun: failure.endsRun || undefined,
    },
    skipped,
    missedEvent: missedEvent || undefined,
    filter,
  });
}
