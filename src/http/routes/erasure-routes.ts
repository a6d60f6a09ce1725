import { CounterSet } from '../../base/index.ts';
import { ancestorsIn, type proto } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import { JSON_TYPE } from '../events/json-texts.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json } from '../openapi/response-types.ts';
import type { Schema } from '../openapi/schema.ts';
import { apiRoute } from './api-route.ts';
import { FILTER } from './group-routes.ts';
import type { Route } from './route.ts';

const ERASURES = '/v1/streams/{stream}/erasures';

/** The selector often contains personal data, so it goes in the body, which proxies do not log. */
const ERASE = {
  type: 'object',
  properties: {
    ids: { type: 'array', items: { type: 'string' }, description: 'with a filter, an event must match both' },
    filter: FILTER,
    reason: { type: 'string', description: 'stored and logged, so it must not hold personal data' },
    dryRun: { type: 'boolean', description: 'count the events without erasing them' },
    maxEvents: { type: 'integer', minimum: 0, description: 'erase nothing if more events match' },
    accept: { type: 'boolean', description: 'erase by a tag even if a migration has not added it to all events' },
    incarnation: { type: 'string', description: 'fail if the stream has a different incarnation' },
  },
  examples: [{ filter: { subtrees: ['/customers/7'] }, dryRun: true }],
} as const satisfies Schema;

const CURSOR = {
  type: 'integer',
  minimum: 0,
  description: 'cursor from the "next" path of the previous page',
} as const;

export function erasureRoutes({ erasures }: Service): Route[] {
  return [
    apiRoute(
      'POST',
      ERASURES,
      OPERATIONS.erase,
      { summary: 'Permanently erase events', response: responses.ERASED, body: { [JSON_TYPE]: ERASE } },
      async ({ caller, names: { stream }, body }) => {
        const request = await body.json(ERASE);
        const { erasure, backup } = await erasures.erase(caller, { stream, ...request });
        const { events, copies } = erasure;
        return request.dryRun === true ? { events, copies, backup } : { ...erasureToJson(erasure), backup };
      },
    ),
    apiRoute(
      'GET',
      ERASURES,
      OPERATIONS.listErasures,
      { summary: 'List erasures, newest first', response: responses.ERASURES, query: { before: CURSOR } },
      async ({ caller, names: { stream }, publicPath, signal }, { before }) => {
        const page = await erasures.list(caller, { stream, before }, signal);
        const next = page.more ? `${publicPath}?before=${page.erasures.at(-1)?.id}` : undefined;
        return { erasures: page.erasures.map(erasureToJson), next };
      },
    ),
    apiRoute(
      'GET',
      `${ERASURES}/progress`,
      OPERATIONS.getPurgeProgress,
      { summary: 'Get how far each replica has purged', response: responses.PURGE_PROGRESS },
      async ({ caller, names: { stream }, signal }) =>
        declaredFields(responses.PURGE_PROGRESS, await erasures.report(caller, { stream }, signal)),
    ),
    apiRoute(
      'GET',
      `${ERASURES}/export`,
      OPERATIONS.exportErasures,
      {
        summary: 'List the erased events, for restoring older backups',
        response: responses.ERASED_RANGES,
        query: { from: CURSOR, incarnation: ERASE.properties.incarnation },
      },
      async ({ caller, names: { stream }, publicPath, signal }, query) => {
        const page = await erasures.export(caller, { stream, from: 0, incarnation: '', ...query }, signal);
        const { incarnation } = page;
        return {
          incarnation,
          ranges: [...CounterSet.decode(page.deltas).ranges()],
          expiredThrough: page.expiredThrough,
          ...ancestorsIn(page.ancestry),
          incomplete: page.removed || undefined,
          next: page.next === 0 ? undefined : `${publicPath}?from=${page.next}&incarnation=${incarnation}`,
        };
      },
    ),
  ];
}

function erasureToJson({ timeMs, ...erasure }: proto.Erasure): Json<typeof responses.ERASURE> {
  return declaredFields(responses.ERASURE, { ...erasure, time: new Date(timeMs).toISOString() });
}
