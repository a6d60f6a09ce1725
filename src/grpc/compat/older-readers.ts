/*
 * Clients before 0.3.0 cannot decode a packed body with tags, and those before 0.4.0 one with occurrence times, so the
 * columns are removed for them. In plain events and rows, they skip both like any unknown field.
 */
import { FlotillaError, present } from '../../base/index.js';
import {
  BATCH_HEADER_BYTES,
  type Event,
  hasOccurrences,
  hasTags,
  isQuery,
  readBatch,
  writeBatchHeader,
} from '../../event/index.js';
import { type CallContext, CLIENT_VERSION_HEADER, type Handlers, type ResponseStream } from '../../rpc/index.js';
import {
  GatheredEvents,
  gatheredBodyOf,
  type PackedBody,
  packGathered,
  type proto,
  withoutOccurrences,
  withoutTags,
} from '../../wire/index.js';

type ReadStream = ResponseStream<proto.ReadResponse>;
type ProjectionHandlers = Handlers<typeof proto.ProjectionServiceDefinition>;
type Call = Pick<CallContext, 'metadata'>;

/** The only release before 0.3.0 that states its version. */
const RELEASE_WITHOUT_TAGS = '0.2.0';
const RELEASE_WITHOUT_OCCURRENCES = '0.3.0';

interface UnknownColumns {
  readonly areIn: (body: Uint8Array) => boolean;
  readonly remove: (packed: PackedBody) => PackedBody;
  readonly cleared: Pick<Event, 'tags' | 'occurredAt'>;
}

/** Undefined if the caller decodes every column. */
export function columnsUnknownTo(call: Call): UnknownColumns | undefined {
  const version = call.metadata(CLIENT_VERSION_HEADER);
  if (version === undefined || version === RELEASE_WITHOUT_TAGS)
    return { areIn: hasTags, remove: withoutTags, cleared: { tags: undefined, occurredAt: undefined } };
  if (version !== RELEASE_WITHOUT_OCCURRENCES) return undefined;
  return { areIn: hasOccurrences, remove: withoutOccurrences, cleared: { occurredAt: undefined } };
}

export function readWithout(columns: UnknownColumns | undefined, stream: ReadStream): ReadStream {
  if (columns === undefined) return stream;
  return {
    whenOpen: () => stream.whenOpen(),
    send: (response) => stream.send(responseWithout(columns, response)),
  };
}

function responseWithout(columns: UnknownColumns, response: proto.ReadResponse): proto.ReadResponse {
  const { content } = response;
  if (content?.$case === 'batches') {
    const batches = content.value.batches.map((bytes) => batchWithout(columns, bytes));
    return { content: { $case: 'batches', value: { batches } } };
  }
  if (content?.$case !== 'gathered') return response;
  const gathered = content.value.gathered.map((bytes) => gatheredWithout(columns, bytes));
  return { content: { $case: 'gathered', value: { gathered } } };
}

function batchWithout(columns: UnknownColumns, bytes: Uint8Array): Uint8Array {
  if (!columns.areIn(bytes.subarray(BATCH_HEADER_BYTES))) return bytes;
  const { header, body: stored } = present(readBatch(bytes, 0), 'a read returned an incomplete batch');
  const { body, checksum } = columns.remove({ body: stored, count: header.count, checksum: header.bodyChecksum });
  const batch = Buffer.concat([bytes.subarray(0, BATCH_HEADER_BYTES), body]);
  writeBatchHeader(batch, 0, { ...header, bodyLength: body.byteLength, bodyChecksum: checksum });
  return batch;
}

function gatheredWithout(columns: UnknownColumns, bytes: Uint8Array): Uint8Array {
  if (!columns.areIn(gatheredBodyOf(bytes))) return bytes;
  const events = GatheredEvents.open(bytes).toEvents();
  return packGathered(events.map((event) => Object.assign(event, columns.cleared)));
}

export function deliveriesWithout(
  columns: UnknownColumns | undefined,
  message: proto.ConsumeResponse,
): proto.ConsumeResponse {
  if (columns === undefined || message.response?.$case !== 'packed') return message;
  const { value } = message.response;
  const gathered = gatheredWithout(columns, value.gathered);
  return { ...message, response: { $case: 'packed', value: { ...value, gathered } } };
}

/**
 * Keeps a 0.2.0 client from running a projection whose filter has newer terms. An instance reads with the stored
 * filter, and such a client would drop the terms that it does not know.
 */
export function refusingQueries(handlers: ProjectionHandlers): ProjectionHandlers {
  return {
    ...handlers,
    acquireProjection: async (request, call) => requireRunnable(call, await handlers.acquireProjection(request, call)),
    updateProjection: async (request, call) => requireRunnable(call, await handlers.updateProjection(request, call)),
  };
}

function requireRunnable<Response extends { projection: proto.Projection | undefined }>(
  call: Call,
  response: Response,
): Response {
  const { name, filter = {} } = response.projection ?? {};
  if (call.metadata(CLIENT_VERSION_HEADER) !== RELEASE_WITHOUT_TAGS || !isQuery(filter)) return response;
  throw new FlotillaError(
    'UPGRADE_NEEDED',
    `the filter of projection "${name}" requires a client of version 0.3.0 or later`,
  );
}
