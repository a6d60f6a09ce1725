import { LIMITS } from '../../base/index.js';
import type { Service } from '../../service/index.js';
import type { Job } from '../../stream/index.js';
import * as answers from '../openapi/response-schemas.js';
import { named } from './group-routes.js';
import { apiRoute, json, type Route } from './route.js';

const JOBS = '/v1/streams/{stream}/groups/{name}/jobs';
const IDS = { type: 'array', items: { type: 'string' } } as const;

export function jobRoutes({ groups: { jobs } }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      JOBS,
      {
        call: 'GroupService/ListJobs',
        summary: 'List running, retrying and declined events, failures first',
        answer: answers.JOBS,
        query: {
          limit: { type: 'integer', minimum: 1, maximum: LIMITS.listedJobs, description: 'maximum number of jobs' },
        },
      },
      async ({ caller, names }, { limit }) =>
        json(200, { jobs: (await jobs.list(caller, { ...named(names), limit })).map(jobToJson) }),
    ),
    apiRoute(
      'POST',
      `${JOBS}/retry`,
      {
        call: 'GroupService/RetryJobs',
        summary: 'Retry failed events without waiting for their backoff',
        answer: answers.CHANGED_JOBS,
        query: { id: { ...IDS, description: 'event ids (default: all)' } },
      },
      async ({ caller, names }, { id: ids = [] }) =>
        json(200, { count: await jobs.retry(caller, { ...named(names), ids }) }),
    ),
    apiRoute(
      'POST',
      `${JOBS}/park`,
      {
        call: 'GroupService/ParkJobs',
        summary: 'Park retrying or declined events',
        answer: answers.CHANGED_JOBS,
        query: { id: { ...IDS, description: 'event ids; at least one is required' } },
      },
      async ({ caller, names }, { id: ids = [] }) =>
        json(200, { count: await jobs.park(caller, { ...named(names), ids }) }),
    ),
  ];
}

function jobToJson({ nextTryMs, ...job }: Job): Record<string, unknown> {
  return { ...job, ...(nextTryMs > 0 && { nextTry: new Date(nextTryMs).toISOString() }) };
}
