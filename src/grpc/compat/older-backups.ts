/*
 * The backup command of an earlier release parses the log that it copies. Since cluster version 5, two features of
 * 0.2.0 are stored in a form that 0.2.0 cannot parse: aggregate snapshots, and the idempotency keys of HTTP appends.
 */
import { FlotillaError, LIMITS, VERSION_4, VERSION_5, VERSION_6, VERSION_7, VERSION_8 } from '../../base/index.js';
import { hasOccurrences, someBodyIn } from '../../event/index.js';
import { traitsOf } from '../../machine/index.js';
import { importStepsIn, stateWithoutKeys, versionRequiredByRecord } from '../../machine/stream/index.js';
import { FEATURES } from '../../operations/index.js';
import { type CallContext, CLIENT_VERSION_HEADER, type ResponseStream } from '../../rpc/index.js';
import { decodeCheckpoint, encodeCheckpointWithFallback, openRecord, type proto, withKind } from '../../wire/index.js';

type LogStream = ResponseStream<proto.ReadLogResponse>;

/** The highest cluster version of each earlier release that states its version. */
const VERSIONS = new Map([
  ['0.2.0', VERSION_4],
  ['0.3.0', VERSION_5],
  ['0.4.0', VERSION_6],
  ['0.5.0', VERSION_7],
  ['0.6.0', VERSION_7],
]);

/** Translates the responses of `ReadLog` for the caller's release. */
export function withReadableLog(stream: LogStream, call: Pick<CallContext, 'metadata'>): LogStream {
  const version = VERSIONS.get(call.metadata(CLIENT_VERSION_HEADER) ?? '');
  if (version === undefined) return stream;
  const target = version < VERSION_5 ? withReadableCheckpoint(stream) : stream;
  return {
    whenOpen: () => stream.whenOpen(),
    send: ({ content }) => {
      if (content?.$case !== 'records') return target.send({ content });
      const records = content.value.records.map((bytes) => readableRecord(bytes, version));
      return target.send({ content: { $case: 'records', value: { records } } });
    },
  };
}

function readableRecord(bytes: Uint8Array, version: number): Uint8Array {
  const record = openRecord(bytes);
  const { kind, index, purgedBy } = record;
  const isDated = kind === 'events' && someBodyIn(record.payload, hasOccurrences);
  const since = isDated ? FEATURES.occurrenceTimes.version : traitsOf(kind).since;
  const ofImport = kind === 'events' && importStepsIn(record.payload) ? FEATURES.imports.version : 0;
  const ofJobs = versionRequiredByRecord(record) === VERSION_8 ? VERSION_8 : 0;
  const needed = Math.max(since, ofImport, ofJobs, purgedBy === undefined ? 0 : FEATURES.erasure.version);
  if (needed <= version) return bytes;
  // The payload keeps its account, so a restored stream still ignores the snapshots of revoked accounts.
  if (kind === 'attributed-snapshot' && purgedBy === undefined) return withKind(record, 'aggregate-snapshot');
  // The client's own error would ask for an upgrade of the node.
  throw new FlotillaError(
    'UPGRADE_NEEDED',
    `record ${index} (${purgedBy === undefined ? kind : 'purged'}) requires cluster version ${needed}, which ` +
      'this client cannot read; upgrade the program that takes the backup, and run it on the same directory',
  );
}

/** Holds back the first response until the checkpoint is complete, because it announces the checkpoint's size. */
function withReadableCheckpoint(stream: LogStream): LogStream {
  let started: proto.LogStarted | undefined;
  const pieces: Uint8Array[] = [];
  let receivedBytes = 0;
  return {
    whenOpen: () => stream.whenOpen(),
    send: ({ content }) => {
      if (content?.$case === 'started' && content.value.checkpointBytes > 0) {
        started = content.value;
        return undefined;
      }
      if (content?.$case !== 'checkpoint' || started === undefined) return stream.send({ content });
      pieces.push(content.value);
      receivedBytes += content.value.byteLength;
      if (receivedBytes < started.checkpointBytes) return undefined;
      return sendStart(stream, started, readableCheckpoint(Buffer.concat(pieces.splice(0))));
    },
  };
}

async function sendStart(stream: LogStream, started: proto.LogStarted, checkpoint: Uint8Array): Promise<void> {
  await stream.send({ content: { $case: 'started', value: { ...started, checkpointBytes: checkpoint.byteLength } } });
  for (let at = 0; at < checkpoint.byteLength; at += LIMITS.snapshotChunkBytes)
    await stream.send({
      content: { $case: 'checkpoint', value: checkpoint.subarray(at, at + LIMITS.snapshotChunkBytes) },
    });
}

/** Release 0.2.0 would decode the idempotency keys as producers. */
function readableCheckpoint(bytes: Uint8Array): Uint8Array {
  const checkpoint = decodeCheckpoint(bytes);
  const fallback = stateWithoutKeys(checkpoint.state);
  return fallback === undefined ? bytes : encodeCheckpointWithFallback(checkpoint, fallback);
}
