import { invalidArgument, LIMITS, type PageRequest, pageOf, schemaNestingProblem } from '../../base/index.js';
import { excerpt, formatEventId } from '../../event/index.js';
import { NO_BOUND, type SettingsChanges, type ValidationChanges } from '../../machine/stream/index.js';
import type { NamespaceSummary, Service, StreamInfo } from '../../service/index.js';
import { JSON_TYPE } from '../events/json-texts.js';
import * as answers from '../openapi/response-schemas.js';
import type { Schema, ValueOf } from '../openapi/schema.js';
import { apiRoute, JsonList, json, type Request, type Route, type RouteResponse, type Send } from './route.js';

const LIMIT = { type: ['integer', 'null'], minimum: 1, description: 'null for no limit' } as const;

const SETTINGS = {
  maxEvents: LIMIT,
  maxBytes: LIMIT,
  maxAgeMs: LIMIT,
  deadLetters: { type: 'boolean', description: 'store invalid events under /$dead' },
  writer: { type: ['string', 'null'], description: 'the only named producer allowed to append; null allows all' },
} as const satisfies Record<string, Schema>;

const CHANGES = {
  type: 'object',
  properties: {
    ...SETTINGS,
    schemas: { type: 'object', description: 'JSON Schemas by glob; null removes one', additionalProperties: {} },
  },
} as const satisfies Schema;

const NEW_STREAM = {
  type: 'object',
  properties: {
    name: { type: 'string' },
    replicas: { type: 'integer', minimum: 1, maximum: LIMITS.streamReplicas },
    ...SETTINGS,
  },
  required: ['name'],
} as const satisfies Schema;

export const PAGE_QUERY = {
  limit: { type: 'integer', minimum: 1, maximum: LIMITS.httpPageEventsMax, description: 'page size (default: 100)' },
  after: { type: 'string', description: 'start after this name' },
} as const;

const NAMESPACES_QUERY = { ...PAGE_QUERY, glob: { type: 'string', description: 'namespaces to list' } } as const;

export function streamRoutes({ streams }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/streams',
      {
        call: 'StreamService/ListStreams',
        summary: 'List streams',
        answer: answers.STREAMS,
        query: PAGE_QUERY,
      },
      async ({ caller, publicPath, query: text }, query) => {
        const { items, next } = linkedPage(await streams.list(caller), query, nextPath(publicPath, text));
        return json(200, { streams: items, next });
      },
    ),
    apiRoute(
      'POST',
      '/v1/streams',
      {
        call: 'StreamService/CreateStream',
        summary: 'Create a stream',
        answer: answers.STREAM_SUMMARY,
        body: { [JSON_TYPE]: NEW_STREAM },
      },
      async ({ caller, body }) => {
        const { name: stream, replicas = 0, ...settings } = await body.json(NEW_STREAM);
        const { changes, validation } = changesOf(settings);
        const begin = { ...changes, ...(validation && { validation }) };
        return json(201, await streams.create(caller, { stream, replicas, settings: begin }));
      },
    ),
    apiRoute(
      'GET',
      '/v1/streams/{stream}',
      { call: 'StreamService/GetStream', summary: "Get a stream's state and settings", answer: answers.STREAM },
      async ({ caller, names, signal }) => json(200, infoToJson(await streams.show(caller, named(names), signal))),
    ),
    apiRoute(
      'PATCH',
      '/v1/streams/{stream}',
      {
        call: 'StreamService/SetStream',
        summary: 'Update a stream; omitted settings are unchanged',
        answer: answers.STREAM,
        body: { [JSON_TYPE]: CHANGES },
      },
      async ({ caller, names, body }) => {
        const changes = changesOf(await body.json(CHANGES));
        return json(200, infoToJson(await streams.change(caller, { ...named(names), ...changes })));
      },
    ),
    apiRoute(
      'DELETE',
      '/v1/streams/{stream}',
      { call: 'StreamService/DeleteStream', summary: 'Delete a stream with all its events' },
      async ({ caller, names }) => {
        await streams.delete(caller, named(names).stream);
        return json(200, {});
      },
    ),
    retentionPreviewRoute(streams),
    namespacesRoute(streams),
  ];
}

function retentionPreviewRoute(streams: Service['streams']): Route {
  return apiRoute(
    'POST',
    '/v1/streams/{stream}/retention/preview',
    {
      call: 'StreamService/PreviewRetention',
      summary: 'Dry run of a stream update: count the events that it would delete',
      answer: answers.RETENTION_PREVIEW,
      body: { [JSON_TYPE]: CHANGES },
    },
    async ({ caller, names, body, signal }) => {
      const changes = changesOf(await body.json(CHANGES));
      const preview = await streams.previewRetention(caller, { ...named(names), ...changes }, signal);
      const { firstDeletedId, lastDeletedId } = preview;
      return json(200, { ...preview, firstDeletedId: firstDeletedId || null, lastDeletedId: lastDeletedId || null });
    },
  );
}

function namespacesRoute(streams: Service['streams']): Route {
  return apiRoute(
    'GET',
    '/v1/streams/{stream}/namespaces',
    {
      call: 'NamespaceService/ListNamespaces',
      summary: 'List namespaces that have events',
      answer: answers.NAMESPACES,
      query: NAMESPACES_QUERY,
    },
    async ({ caller, names, publicPath, query: text, signal }, { limit = LIMITS.httpPageEvents, ...terms }) => {
      const { stream } = named(names);
      const parts = streams.namespaces(caller, { stream, limit, ...terms }, signal);
      const path = nextPath(publicPath, text);
      return listResponse('namespaces', parts, {
        limit,
        toJson: summaryToJson,
        keyOf: ({ namespace }) => namespace,
        path,
      });
    },
  );
}

function named({ stream = '' }: Request['names']): { readonly stream: string } {
  return { stream };
}

/** Returns a function that builds the path of the page after a given name. */
export function nextPath(path: string, query: URLSearchParams): (after: string) => string {
  return (after) => {
    const next = new URLSearchParams(query);
    next.set('after', after);
    return `${path}?${next}`;
  };
}

/** A page of a list, with the path of the next page if there is one. */
export function linkedPage<Item extends { readonly name: string }>(
  all: readonly Item[],
  { limit = LIMITS.httpPageEvents, after }: PageRequest,
  path: (after: string) => string,
): { readonly items: readonly Item[]; readonly next: string | undefined } {
  const { items, next } = pageOf(all, { limit, after });
  return { items, next: next === '' ? undefined : path(next) };
}

/** Streams a list that arrives in parts, with the path of the next page if the limit was reached. */
export function listResponse<Item>(
  name: string,
  parts: AsyncIterable<readonly Item[]>,
  {
    limit,
    toJson,
    keyOf,
    path,
  }: {
    readonly limit: number;
    readonly toJson: (item: Item) => unknown;
    /** Returns an item's pagination key. The next page starts after the last item's key. */
    readonly keyOf: (item: Item) => string;
    readonly path: (after: string) => string;
  },
): RouteResponse {
  const body = async (send: Send): Promise<void> => {
    const list = new JsonList(name, send);
    let count = 0;
    let last: Item | undefined;
    for await (const part of parts) {
      count += part.length;
      last = part.at(-1) ?? last;
      await list.add(part.map(toJson));
    }
    await list.end(count < limit || last === undefined ? {} : { next: path(keyOf(last)) });
  };
  return { status: 200, contentType: JSON_TYPE, body };
}

function changesOf({ schemas, deadLetters, writer, ...bounds }: ValueOf<typeof CHANGES>): {
  readonly changes: SettingsChanges;
  readonly validation: ValidationChanges | undefined;
} {
  const given = Object.entries(bounds).filter(([, bound]) => bound !== undefined);
  const changes = Object.fromEntries(given.map(([name, bound]) => [name, bound ?? NO_BOUND]));
  if (schemas === undefined && deadLetters === undefined && writer === undefined)
    return { changes, validation: undefined };
  const texts = Object.entries(schemas ?? {}).map(([glob, schema]) => ({
    glob,
    schema: schemaText(glob, schema),
  }));
  const validation = {
    schemas: texts,
    ...(deadLetters !== undefined && { deadLetters }),
    ...(writer !== undefined && { writer: writer ?? '' }),
  };
  return { changes, validation };
}

function schemaText(glob: string, schema: unknown): string {
  const tooDeep = schemaNestingProblem(schema);
  if (tooDeep !== undefined) throw invalidArgument(`schemas[${excerpt(glob)}]: ${tooDeep}`);
  return schema === null ? '' : JSON.stringify(schema);
}

function infoToJson({
  settings,
  validation,
  firstId,
  lastId,
  logTimeMs: _,
  replicas,
  snapshots,
  ...info
}: StreamInfo): Record<string, unknown> {
  const { maxEvents = null, maxBytes = null, maxAgeMs = null } = settings;
  const { schemas = [], deadLetters = false, writer = null } = validation ?? {};
  const byGlob = Object.fromEntries(schemas.map(({ glob, schema }) => [glob, JSON.parse(schema)]));
  return {
    ...info,
    settings: { maxEvents, maxBytes, maxAgeMs, schemas: byGlob, deadLetters, writer },
    firstId: firstId === undefined ? null : formatEventId(firstId),
    lastId: lastId === undefined ? null : formatEventId(lastId),
    replicas: replicas.map((replica) => ({ ...replica, lag: replica.lag < 0 ? null : replica.lag })),
    snapshots: snapshots && { bytes: snapshots.bytes, maxBytes: snapshots.maxBytes < 0 ? null : snapshots.maxBytes },
  };
}

function summaryToJson({ firstId, lastId, ...summary }: NamespaceSummary): Record<string, unknown> {
  return { ...summary, firstId: formatEventId(firstId), lastId: formatEventId(lastId) };
}
