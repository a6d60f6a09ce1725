/*
 * Clients before 0.3.0 cannot decode a packed body with tags, so the tags are removed for them. They skip the tags of
 * plain events like any unknown field.
 */
import { FlotillaError, present } from '../../base/index.js';
import { BATCH_HEADER_BYTES, hasTags, needsVersion5, readBatch, writeBatchHeader } from '../../event/index.js';
import { type CallContext, CLIENT_VERSION_HEADER, type Handlers, type ResponseStream } from '../../rpc/index.js';
import { GatheredEvents, gatheredBodyOf, packGathered, type proto, withoutTags } from '../../wire/index.js';

type ReadStream = ResponseStream<proto.ReadResponse>;
type ProjectionHandlers = Handlers<typeof proto.ProjectionServiceDefinition>;
type Call = Pick<CallContext, 'metadata'>;

/** The only release before 0.3.0 that states its version. */
const RELEASE_WITHOUT_TAGS = '0.2.0';

export function decodesPackedTags(call: Call): boolean {
  const version = call.metadata(CLIENT_VERSION_HEADER);
  return version !== undefined && version !== RELEASE_WITHOUT_TAGS;
}

export function withUntaggedBatches(stream: ReadStream): ReadStream {
  return {
    whenOpen: () => stream.whenOpen(),
    send: (response) => stream.send(untaggedResponse(response)),
  };
}

function untaggedResponse(response: proto.ReadResponse): proto.ReadResponse {
  const { content } = response;
  if (content?.$case === 'batches')
    return { content: { $case: 'batches', value: { batches: content.value.batches.map(untaggedBatch) } } };
  if (content?.$case === 'gathered')
    return { content: { $case: 'gathered', value: { gathered: content.value.gathered.map(untaggedGathered) } } };
  return response;
}

function untaggedBatch(bytes: Uint8Array): Uint8Array {
  if (!hasTags(bytes.subarray(BATCH_HEADER_BYTES))) return bytes;
  const { header, body: stored } = present(readBatch(bytes, 0), 'a read returned an incomplete batch');
  const { body, checksum } = withoutTags({ body: stored, count: header.count, checksum: header.bodyChecksum });
  const batch = Buffer.concat([bytes.subarray(0, BATCH_HEADER_BYTES), body]);
  writeBatchHeader(batch, 0, { ...header, bodyLength: body.byteLength, bodyChecksum: checksum });
  return batch;
}

function untaggedGathered(bytes: Uint8Array): Uint8Array {
  if (!hasTags(gatheredBodyOf(bytes))) return bytes;
  const events = GatheredEvents.open(bytes).toEvents();
  return packGathered(events.map((event) => ({ ...event, tags: undefined })));
}

export function untaggedDeliveries(message: proto.ConsumeResponse): proto.ConsumeResponse {
  if (message.response?.$case !== 'packed') return message;
  const { value } = message.response;
  return { ...message, response: { $case: 'packed', value: { ...value, gathered: untaggedGathered(value.gathered) } } };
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
  if (call.metadata(CLIENT_VERSION_HEADER) !== RELEASE_WITHOUT_TAGS || !needsVersion5(filter)) return response;
  throw new FlotillaError(
    'UPGRADE_NEEDED',
    `the filter of projection "${name}" requires a client of version 0.3.0 or later`,
  );
}
