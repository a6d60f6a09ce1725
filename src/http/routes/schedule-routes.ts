import { LIMITS } from '../../base/index.ts';
import { eventToJson } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { apiRoute, emptyRoute } from './api-route.ts';
import type { Route } from './route.ts';
import { nextPath, PAGE_QUERY } from './stream-routes.ts';

const SCHEDULED = '/v1/streams/{stream}/scheduled';

const QUERY = {
  glob: { type: 'array', items: { type: 'string' }, description: 'namespaces to list' },
  type: { type: 'array', items: { type: 'string' }, description: 'list events with any of these types' },
  tag: { type: 'array', items: { type: 'string' }, description: 'list events with all of these tags' },
  limit: PAGE_QUERY.limit,
  after: { type: 'string', description: 'cursor from the "next" path of the previous page' },
} as const;

export function scheduleRoutes({ schedule }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      SCHEDULED,
      OPERATIONS.listScheduled,
      {
        summary: 'List scheduled events that are not yet due, earliest first',
        response: responses.SCHEDULED,
        query: QUERY,
      },
      async (
        { caller, names: { stream }, publicPath, query, signal },
        { glob, type: types, tag: tags, limit = LIMITS.httpPageEvents, after },
      ) => {
        const request = { stream, globs: glob, ...(types && { types }), ...(tags && { tags }), limit, after };
        const { events, next, total } = await schedule.list(caller, request, signal);
        const path = nextPath(publicPath, query);
        return { events: events.map(eventToJson), next: next && path(next), total };
      },
    ),
    apiRoute(
      'GET',
      `${SCHEDULED}/{id}`,
      OPERATIONS.getScheduled,
      { summary: 'Get whether a scheduled event is pending, due or cancelled', response: responses.SCHEDULED_STATE },
      async ({ caller, names: { stream, id }, signal }) => ({
        state: await schedule.show(caller, { stream, id }, signal),
      }),
    ),
    emptyRoute(
      'DELETE',
      `${SCHEDULED}/{id}`,
      OPERATIONS.cancelScheduled,
      'Cancel the delivery of a scheduled event',
      schedule.cancel,
    ),
  ];
}
