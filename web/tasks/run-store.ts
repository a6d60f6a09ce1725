/** Gives the operations of src/tasks the stream's HTTP routes. */
import { type ErrorCode, FlotillaError } from '../../src/base/index.ts';
import { groupOfTask, type RunEvent, type RunFilter, type RunQuery, type RunStore } from '../../src/tasks/index.ts';
import { api, dataOf } from '../api/client.ts';
import { ApiError } from '../api/error.ts';
import type { ReadQuery, StoredEvent } from '../api/types.ts';

const EVENTS = '/v1/streams/{stream}/events';
const GROUP = '/v1/streams/{stream}/groups/{name}';
const PAGE_EVENTS = 1000;

export function runStoreOf(stream: string, signal?: AbortSignal): RunStore {
  const path = { stream };
  const ofGroup = (task: string) => ({ params: { path: { stream, name: groupOfTask(task) } }, signal });
  return {
    read: (query) => withCode(read(stream, query, signal)),
    append: (events, expectNone, { endId, erasureGeneration }) => {
      const basis = { ...(endId ? { after: endId } : { history: 'partial' }), erasureGeneration };
      const conditions = expectNone.map(({ glob, ...terms }) => JSON.stringify({ globs: glob, ...terms, ...basis }));
      const header = { 'Append-Condition': conditions.join() };
      const body = events.map((event) => ({ ...event, tags: event.tags?.slice() }));
      return withCode(api.POST(EVENTS, { params: { path, header }, body }));
    },
    job: (task, id) => {
      const params = { path: { stream, name: groupOfTask(task), id } };
      return withCode(dataOf(api.GET(`${GROUP}/jobs/{id}`, { params, signal })));
    },
    jobs: async (task) => (await withCode(dataOf(api.GET(`${GROUP}/jobs`, ofGroup(task))))).jobs,
    backlogAgeMs: async (task) => (await withCode(dataOf(api.GET(GROUP, ofGroup(task))))).backlogAgeMs,
    scheduled: async (filter, limit, last) => {
      let after = last && `${last.deliverAt?.getTime()}-${Number(last.id.slice(0, 20)) + 1}`;
      // A node limits the time of each search, so a page can be empty before the end.
      for (;;) {
        const params = { path, query: { ...queryOf(filter), limit, after } };
        const { events, next } = await dataOf(api.GET('/v1/streams/{stream}/scheduled', { params, signal }));
        after = new URLSearchParams(next?.split('?')[1]).get('after') ?? undefined;
        if (events.length > 0 || after === undefined) return events.map(runEventOf);
      }
    },
  };
}

/** The operations recognize a refusal by its code, so it must be a FlotillaError. */
async function withCode<Result>(call: Promise<Result>): Promise<Result> {
  try {
    return await call;
  } catch (cause) {
    if (!(cause instanceof ApiError) || cause.code === undefined) throw cause;
    throw new FlotillaError(cause.code as ErrorCode, cause.message, {
      cause,
      reason: cause.reason as FlotillaError['reason'],
    });
  }
}

function queryOf({ glob, types, tags }: Partial<RunFilter>): Pick<ReadQuery, 'glob' | 'type' | 'tag'> {
  return { glob: glob?.slice(), type: types?.slice(), tag: tags?.slice() };
}

/** Without a limit, it reads every page. No event that matches is then newer than the last one, which is the basis. */
async function read(stream: string, wanted: RunQuery, signal: AbortSignal | undefined): ReturnType<RunStore['read']> {
  const { glob: _, types: __, tags: ___, anyOf, since, limit, ...bounds } = wanted;
  const items = anyOf && JSON.stringify(anyOf.map(({ glob, ...terms }) => ({ globs: glob, ...terms })));
  let query: ReadQuery = { ...queryOf(wanted), ...bounds, anyOf: items, since: since?.toString() };
  const events: RunEvent[] = [];
  let generation: number | undefined;
  for (;;) {
    const params = { path: { stream }, query: { ...query, limit: limit ?? PAGE_EVENTS } };
    const page = await dataOf(api.GET(EVENTS, { params, signal }));
    events.push(...page.events.map(runEventOf));
    generation ??= page.erasureGeneration ?? 0;
    const endId = events.at(-1)?.id ?? '';
    if (limit !== undefined || page.next === undefined)
      return { events, basis: { endId, erasureGeneration: generation } };
    query = { ...query, startAt: undefined, startAfter: endId };
  }
}

function runEventOf(event: StoredEvent): RunEvent {
  const { id, namespace, type, parentId, timestamp, deliverAt, tags = [], metadata = {}, data, dataBase64 } = event;
  return {
    id,
    namespace,
    type,
    parentId,
    tags,
    timestamp: new Date(timestamp),
    deliverAt: deliverAt === undefined ? undefined : new Date(deliverAt),
    metadata: new Map(Object.entries(metadata)),
    text: () => data ?? atob(dataBase64 ?? ''),
  };
}
