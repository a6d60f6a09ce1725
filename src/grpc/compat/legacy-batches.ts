import { present } from '../../base/index.js';
import {
  BATCH_HEADER_BYTES,
  type Event,
  hasSchedules,
  isCompressed,
  readBatch,
  writeBatchHeader,
} from '../../event/index.js';
import type { ResponseStream } from '../../rpc/index.js';
import {
  decompressBody,
  GatheredEvents,
  gatheredBodyOf,
  packGathered,
  type proto,
  withoutSchedules,
} from '../../wire/index.js';

type ReadStream = ResponseStream<proto.ReadResponse>;

/** Decompresses packed events and removes their delivery times, because 0.1.0 clients support neither. */
export function withLegacyBatches(stream: ReadStream): ReadStream {
  return {
    whenOpen: () => stream.whenOpen(),
    send: (response) => stream.send(response.content ? { content: legacyContent(response.content) } : response),
  };
}

function legacyContent(content: proto.ReadResponse['content']): proto.ReadResponse['content'] {
  if (content?.$case === 'batches')
    return { $case: 'batches', value: { batches: content.value.batches.map(legacyBatch) } };
  if (content?.$case === 'gathered')
    return { $case: 'gathered', value: { gathered: content.value.gathered.map(legacyGathered) } };
  return content;
}

function legacyBatch(bytes: Uint8Array): Uint8Array {
  const stored = bytes.subarray(BATCH_HEADER_BYTES);
  if (!hasSchedules(stored) && !isCompressed(stored)) return bytes;
  const { header } = present(readBatch(bytes, 0), 'a read returned an incomplete batch');
  const plain = decompressBody({ body: stored, count: header.count, checksum: header.bodyChecksum });
  const { body, checksum } = hasSchedules(stored) ? withoutSchedules(plain.body, header.count) : plain;
  const batch = Buffer.concat([bytes.subarray(0, BATCH_HEADER_BYTES), body]);
  writeBatchHeader(batch, 0, { ...header, bodyLength: body.byteLength, bodyChecksum: checksum });
  return batch;
}

function legacyGathered(bytes: Uint8Array): Uint8Array {
  if (!hasSchedules(gatheredBodyOf(bytes))) return bytes;
  const events = GatheredEvents.open(bytes).toEvents();
  return packGathered(events.map((event): Event => ({ ...event, deliverAt: undefined })));
}
