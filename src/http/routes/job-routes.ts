import { LIMITS } from '../../base/index.ts';
import { eventToJson } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import type { Job, JobDetails, JobInfo } from '../../stream/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json, jsonOf } from '../openapi/response-types.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';
import { streamedList } from './typed-response.ts';

const JOBS = '/v1/streams/{stream}/groups/{name}/jobs';
const MISSED = '/v1/streams/{stream}/groups/{name}/missed';
const IDS = { type: 'array', items: { type: 'string' } } as const;
const LIMIT = {
  limit: { type: 'integer', minimum: 1, maximum: LIMITS.listedJobs, description: 'maximum number of jobs' },
} as const;
const WAIT = {
  waitMs: {
    type: 'integer',
    minimum: 0,
    maximum: LIMITS.httpPullMs,
    description: 'time to wait for the outcome; afterwards, the result has the state and no events (default: 0)',
  },
} as const;

export function jobRoutes({ groups: { jobs, waits, replayMissed, dropMissed } }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      JOBS,
      OPERATIONS.listJobs,
      {
        summary: 'List running, retrying, declined and waiting events, failures first',
        response: responses.JOBS,
        query: LIMIT,
      },
      async ({ caller, names }, { limit }) => ({ jobs: (await jobs.list(caller, { ...names, limit })).map(jobToJson) }),
    ),
    apiRoute(
      'POST',
      `${JOBS}/retry`,
      OPERATIONS.retryJobs,
      {
        summary: 'Retry failed or declined events now',
        response: responses.CHANGED_JOBS,
        query: { id: { ...IDS, description: 'event ids (default: all)' } },
      },
      async ({ caller, names }, { id: ids = [] }) => ({ count: await jobs.retry(caller, { ...names, ids }) }),
    ),
    apiRoute(
      'POST',
      `${JOBS}/park`,
      OPERATIONS.parkJobs,
      {
        summary: 'Park retrying or declined events',
        response: responses.CHANGED_JOBS,
        query: { id: { ...IDS, description: 'event ids; at least one is required' } },
      },
      async ({ caller, names }, { id: ids = [] }) => ({ count: await jobs.park(caller, { ...names, ids }) }),
    ),
    apiRoute(
      'POST',
      `${MISSED}/replay`,
      OPERATIONS.replayMissed,
      {
        summary: 'Deliver the events that were passed before the filter matched them',
        response: responses.CHANGED_JOBS,
      },
      async ({ caller, names }) => ({ count: await replayMissed(caller, names) }),
    ),
    apiRoute(
      'POST',
      `${MISSED}/drop`,
      OPERATIONS.dropMissed,
      {
        summary: 'Discard the events that were passed before the filter matched them',
        response: responses.CHANGED_JOBS,
      },
      async ({ caller, names }) => ({ count: await dropMissed(caller, names) }),
    ),
    apiRoute(
      'GET',
      `${JOBS}/{id}`,
      OPERATIONS.getJob,
      { summary: "Get the state and the failures of any job by its event's id", response: responses.SINGLE_JOB },
      async ({ caller, names }) => detailsToJson(await jobs.get(caller, names)),
    ),
    apiRoute(
      'GET',
      `${JOBS}/{id}/result`,
      OPERATIONS.waitForJobs,
      {
        id: 'waitForJob',
        countsAs: 'sse_connections',
        summary: "Wait until a job has finished, and get its response's events",
        response: responses.JOB_RESULT,
        query: WAIT,
      },
      async ({ caller, names, signal }, { waitMs = 0 }) => {
        const { state, events, isLarge } = await waits.result(caller, { ...names, waitMs, acceptsLarge: true }, signal);
        if (!isLarge)
          return jsonOf(responses.JOB_RESULT, { state, events: events?.map((event) => eventToJson(event)) });
        return streamedList('events', eventToJson, async ({ add, whenOpen }) => {
          await waits.sendResponse(caller, names, { send: add, whenOpen }, signal);
          return { state };
        });
      },
    ),
    apiRoute(
      'POST',
      `${JOBS}/{id}/cancel`,
      OPERATIONS.cancelJob,
      { summary: 'Cancel a job, unless it is finished', response: responses.CANCELLATION },
      async ({ caller, names }) => ({ state: await jobs.cancel(caller, names) }),
    ),
    // The console's two routes have no gRPC method, so they are recorded as the calls that they resemble.
    apiRoute(
      'GET',
      '/v1/streams/{stream}/groups/{name}/waiting',
      OPERATIONS.listJobs,
      {
        id: 'listWaitingJobs',
        summary: 'List the oldest jobs that have not been delivered yet',
        response: responses.WAITING_JOBS,
        query: LIMIT,
      },
      async ({ caller, names }, { limit }) => ({
        jobs: (await jobs.waiting(caller, { ...names, limit })).map(infoToJson),
      }),
    ),
    apiRoute(
      'GET',
      '/v1/streams/{stream}/events/{id}/jobs',
      OPERATIONS.getJob,
      { id: 'listEventJobs', summary: "List an event's job in each consumer group", response: responses.EVENT_JOBS },
      async ({ caller, names }) => ({
        jobs: (await jobs.ofEvent(caller, names)).map(({ group, ...job }) => ({ group, ...detailsToJson(job) })),
      }),
    ),
  ];
}

function infoToJson({ nextTryMs, ...job }: JobInfo): Json<typeof responses.JOB_INFO> {
  const nextTry = nextTryMs > 0 ? new Date(nextTryMs).toISOString() : undefined;
  return declaredFields(responses.JOB_INFO, { ...job, nextTry });
}

function detailsToJson(job: JobDetails): Json<typeof responses.SINGLE_JOB> {
  const failures = job.failures.map(({ atMs, ...failure }) => ({ ...failure, at: new Date(atMs).toISOString() }));
  return declaredFields(responses.SINGLE_JOB, { ...infoToJson(job), failures });
}

function jobToJson(job: Job): Json<typeof responses.JOB> {
  return declaredFields(responses.JOB, { ...infoToJson(job), ...job });
}
