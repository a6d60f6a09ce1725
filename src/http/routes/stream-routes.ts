import {
  HISTORIES,
  invalidArgument,
  LIMITS,
  type PageRequest,
  pageOf,
  schemaNestingProblem,
} from '../../base/index.ts';
import { ancestorsIn } from '../../codecs/index.ts';
import { checkPatterns, excerpt, formatEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { NamespaceSummary, Service, StreamInfo, StreamSummary } from '../../service/index.ts';
import { NO_BOUND, type SettingsChanges, type ValidationChanges } from '../../state-machines/stream/index.ts';
import { JSON_TYPE } from '../events/json-texts.ts';
import { CONSISTENCY } from '../events/read.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json, jsonOf } from '../openapi/response-types.ts';
import type { Schema, ValueOf } from '../openapi/schema.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';
import { created, streamedList, type TypedResponse } from './typed-response.ts';

const LIMIT = { type: ['integer', 'null'], minimum: 1, description: 'null for no limit' } as const;

const SETTINGS = {
  maxEvents: LIMIT,
  maxBytes: LIMIT,
  maxAgeMs: LIMIT,
  keepUnfinished: {
    type: ['boolean', 'null'],
    description: 'the limits wait for unfinished jobs (null), also for a first consumer group (true), or not (false)',
  },
  history: {
    type: 'string',
    enum: HISTORIES,
    description: 'partial lets aggregates, conditions and new projections use only the retained events',
  },
  deadLetters: { type: 'boolean', description: 'store invalid events under /$dead' },
  writer: { type: ['string', 'null'], description: 'the only named producer allowed to append; null allows all' },
} as const satisfies Record<string, Schema>;

const CHANGES = {
  type: 'object',
  properties: {
    ...SETTINGS,
    schemas: {
      type: 'object',
      description: 'JSON Schemas by glob; null removes one',
      additionalProperties: {},
      checkTogether: checkSchemaGlobs,
    },
  },
} as const satisfies Schema;

function checkSchemaGlobs(schemas: Readonly<Record<string, unknown>>): void {
  for (const [glob, schema] of Object.entries(schemas)) if (schema !== null) checkPatterns(glob, 'schemas');
}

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

const NAMESPACES_QUERY = {
  ...PAGE_QUERY,
  glob: { type: 'string', description: 'namespaces to list' },
  consistency: CONSISTENCY,
} as const;

export function streamRoutes({ streams }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/streams',
      OPERATIONS.listStreams,
      { summary: 'List streams', response: responses.STREAMS, query: PAGE_QUERY },
      async ({ caller, publicPath, query: text }, query) => {
        const { items, next } = linkedPage(await streams.list(caller), query, nextPath(publicPath, text));
        return { streams: items.map(streamToJson), next };
      },
    ),
    apiRoute(
      'POST',
      '/v1/streams',
      OPERATIONS.createStream,
      { summary: 'Create a stream', response: responses.STREAM_SUMMARY, body: { [JSON_TYPE]: NEW_STREAM } },
      async ({ caller, body }) => {
        const { name: stream, replicas = 0, ...settings } = await body.json(NEW_STREAM);
        const { changes, validation } = changesOf(settings);
        const begin = { ...changes, ...(validation && { validation }) };
        const summary = await streams.create(caller, { stream, replicas, settings: begin });
        return created(streamToJson(summary));
      },
    ),
    apiRoute(
      'GET',
      '/v1/streams/{stream}',
      OPERATIONS.getStream,
      { summary: "Get a stream's state and settings", response: responses.STREAM },
      async ({ caller, names, signal }) => infoToJson(await streams.show(caller, names, signal)),
    ),
    apiRoute(
      'PATCH',
      '/v1/streams/{stream}',
      OPERATIONS.setStream,
      {
        summary: 'Update a stream; omitted settings are unchanged',
        response: responses.STREAM,
        body: { [JSON_TYPE]: CHANGES },
      },
      async ({ caller, names, body }) => {
        const update = changesOf(await body.json(CHANGES));
        return infoToJson(await streams.change(caller, { ...names, ...update }));
      },
    ),
    apiRoute(
      'DELETE',
      '/v1/streams/{stream}',
      OPERATIONS.deleteStream,
      { summary: 'Delete a stream with all its events' },
      async ({ caller, names }) => {
        await streams.delete(caller, names.stream);
        return {};
      },
    ),
    apiRoute(
      'POST',
      '/v1/streams/{stream}/retention/preview',
      OPERATIONS.previewRetention,
      {
        summary: 'Dry run of a stream update: count the events that it would delete',
        response: responses.RETENTION_PREVIEW,
        body: { [JSON_TYPE]: CHANGES },
      },
      async ({ caller, names, body, signal }) => {
        const changes = changesOf(await body.json(CHANGES));
        const preview = await streams.previewRetention(caller, { ...names, ...changes }, signal);
        return declaredFields(responses.RETENTION_PREVIEW, {
          ...preview,
          firstDeletedId: preview.firstDeletedId || null,
          lastDeletedId: preview.lastDeletedId || null,
        });
      },
    ),
    apiRoute(
      'GET',
      '/v1/streams/{stream}/namespaces',
      OPERATIONS.listNamespaces,
      { summary: 'List namespaces that have events', response: responses.NAMESPACES, query: NAMESPACES_QUERY },
      async (
        { caller, names, publicPath, query: text, signal },
        { limit = LIMITS.httpPageEvents, consistency, ...terms },
      ) => {
        const { stream } = names;
        const parts = streams.namespaces(
          caller,
          { stream, limit, ...terms, ...(consistency === 'local' && { local: true }) },
          signal,
        );
        const path = nextPath(publicPath, text);
        return listResponse('namespaces', parts, {
          limit,
          toJson: namespaceToJson,
          keyOf: ({ namespace }) => namespace,
          path,
        });
      },
    ),
  ];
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
export function listResponse<Name extends string, Item, ItemJson>(
  name: Name,
  parts: AsyncIterable<readonly Item[]>,
  {
    limit,
    toJson,
    keyOf,
    path,
  }: {
    readonly limit: number;
    readonly toJson: (item: Item) => ItemJson;
    /** Returns an item's pagination key. The next page starts after the last item's key. */
    readonly keyOf: (item: Item) => string;
    readonly path: (after: string) => string;
  },
): TypedResponse<Record<Name, ItemJson[]> & { readonly next: string | undefined }> {
  return streamedList(name, toJson, async (list) => {
    let count = 0;
    let last: Item | undefined;
    for await (const part of parts) {
      count += part.length;
      last = part.at(-1) ?? last;
      await list.add(part);
    }
    return { next: count < limit || last === undefined ? undefined : path(keyOf(last)) };
  });
}

function changesOf({ schemas, deadLetters, writer, ...bounds }: ValueOf<typeof CHANGES>): {
  readonly changes: SettingsChanges;
  readonly validation: ValidationChanges | undefined;
} {
  const given = Object.entries(bounds).filter(([, bound]) => bound !== undefined);
  const changes = Object.fromEntries(
    given.map(([name, bound]) => [name, bound ?? (name === 'keepUnfinished' ? null : NO_BOUND)]),
  );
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

function infoToJson(info: StreamInfo): Json<typeof responses.STREAM> {
  const { settings, validation, firstId, lastId, replicas, snapshots } = info;
  const { maxEvents = null, maxBytes = null, maxAgeMs = null, keepUnfinished = false, history } = settings;
  const { schemas = [], deadLetters = false, writer = null } = validation ?? {};
  const byGlob = Object.fromEntries(schemas.map(({ glob, schema }) => [glob, JSON.parse(schema)]));
  return declaredFields(responses.STREAM, {
    ...info,
    ...ancestorsIn(info.ancestry),
    settings: {
      maxEvents,
      maxBytes,
      maxAgeMs,
      keepUnfinished,
      ...(history === 'partial' && { history }),
      schemas: byGlob,
      deadLetters,
      writer,
    },
    firstId: firstId === undefined ? null : formatEventId(firstId),
    lastId: lastId === undefined ? null : formatEventId(lastId),
    replicas: replicas.map(({ lag, unreachable, ...replica }) => ({
      ...replica,
      lag: lag < 0 ? null : lag,
      unreachable: unreachable || undefined,
    })),
    snapshots: snapshots && { bytes: snapshots.bytes, maxBytes: snapshots.maxBytes < 0 ? null : snapshots.maxBytes },
  });
}

function namespaceToJson({ namespace, count, firstId, lastId }: NamespaceSummary): Json<typeof responses.NAMESPACE> {
  return jsonOf(responses.NAMESPACE, {
    namespace,
    count,
    firstId: formatEventId(firstId),
    lastId: formatEventId(lastId),
  });
}

function streamToJson(summary: StreamSummary): Json<typeof responses.STREAM_SUMMARY> {
  return declaredFields(responses.STREAM_SUMMARY, summary);
}
