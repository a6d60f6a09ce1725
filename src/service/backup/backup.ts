import { advanced, type Caller, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.js';
import type { GroupLog, Storage } from '../../raft-group/index.js';
import type { Stream } from '../../stream/index.js';
import { encodeCheckpoint, type LogTail, type proto, tailAfter } from '../../wire/index.js';
import { authorize } from '../auth/authorize.js';
import { type CommittedEnd, committedEnd } from '../read/read-position.js';
import type { Sink } from '../read/read-request.js';
import { Reader, type ReadResources } from '../read/read-resources.js';
import type { Calls } from '../routing/calls.js';
import type { Sending } from '../routing/stream-calls.js';
import { findStream, requireIncarnation, type Streams } from '../streams/streams.js';

/** What backups are made of. */
export interface BackupSource {
  readonly streams: Streams;
  /** Empty while the cluster is still forming. */
  readonly clusterId: () => string;
  readonly storage: Pick<Storage, 'group'>;
  readonly reading: ReadResources;
  readonly calls: Pick<Calls, 'anywhere'>;
}

/** The fields are those of the call: proto/flotilla/v1/backup_service.proto. */
export type LogRequest = Pick<proto.ReadLogRequest, 'stream'> & Partial<proto.ReadLogRequest>;

/** `started` first, then pieces of the checkpoint, then records, each as it is stored. */
export type LogPart =
  | ({ readonly kind: 'started' } & proto.LogStarted)
  | { readonly kind: 'checkpoint'; readonly piece: Uint8Array }
  | { readonly kind: 'records'; readonly records: readonly Uint8Array[] };

/** Copying what a node stores. Each reader has a cursor of its own, and goes at its own pace. */
export class BackupUseCases {
  /** Hands a stream's log to a sink, from its begin or behind what the caller has. */
  readonly readLog: Sending<LogRequest, LogPart>;
  private readonly source: BackupSource;

  constructor(source: BackupSource) {
    this.source = source;
    this.readLog = source.calls.anywhere.sending('backups.readLog', (...call) => this.readHere(...call));
  }

  private async readHere(caller: Caller, request: LogRequest, sink: Sink<LogPart>, signal: AbortSignal): Promise<void> {
    authorize(caller, 'admin', request.stream);
    const { reading } = this.source;
    await reading.admit(() => sendLog(this.source, request, sink, new Reader(reading, signal)));
  }
}

async function sendLog(source: BackupSource, request: LogRequest, sink: Sink<LogPart>, reader: Reader): Promise<void> {
  const { streams, storage, clusterId } = source;
  const stream = await findStream(streams, request.stream);
  requireIncarnation(stream, request.incarnation ?? '');
  const { after } = request;
  const end = await committedEnd(stream);
  if (after !== undefined) await requireRecord(stream, after, end);
  const checkpoint =
    after === undefined ? await checkpointAtBegin(stream, storage.group(stream.group.id)) : NO_CHECKPOINT;
  await sink.send({
    kind: 'started',
    clusterId: clusterId(),
    incarnation: stream.group.incarnation,
    throughIndex: end.index,
    confirmed: end.confirmed,
    checkpointBytes: checkpoint.bytes.byteLength,
  });
  for (let offset = 0; offset < checkpoint.bytes.byteLength; offset += LIMITS.snapshotChunkBytes) {
    const piece = checkpoint.bytes.subarray(offset, offset + LIMITS.snapshotChunkBytes);
    await sink.send({ kind: 'checkpoint', piece });
  }
  await sendRecords(stream, { after: logIndex(after?.index ?? checkpoint.index), through: end.index }, sink, reader);
}

async function sendRecords(
  stream: Stream,
  range: { after: LogIndex; through: LogIndex },
  sink: Sink<LogPart>,
  reader: Reader,
): Promise<void> {
  for (let next = logIndex(range.after + 1); next <= range.through; ) {
    if (reader.isDue) await reader.next();
    // The records are not held while the reader's pace is waited for.
    const { count, taken } = await reader.withRecords(async () => {
      const records = await stream.group.read(next, range.through, LIMITS.readChunkBytes);
      const sent = sink.send({ kind: 'records', records: records.map(({ bytes }) => bytes) });
      sent?.catch(() => undefined);
      return { count: records.length, taken: sent };
    });
    await taken;
    next = advanced(next, logIndex(next + count), 'copying the log');
  }
}

const NO_CHECKPOINT = { index: logIndex(0), bytes: new Uint8Array(0) };

/** What the first record that is served builds on. */
async function checkpointAtBegin(
  { group: { begin } }: Stream,
  stored: GroupLog,
): Promise<{ index: LogIndex; bytes: Uint8Array }> {
  // While a snapshot takes the place of the log, the disk still has the old one.
  if (stored.cutPoint(begin.index) !== begin.index)
    throw new FlotillaError('NOT_READY', "this node's log is being replaced: try again, or use another node");
  return { index: begin.index, bytes: encodeCheckpoint(await stored.checkpointAt(begin.index)) };
}

/** The caller's last record must be one of this stream's: what follows it would be another history's. */
async function requireRecord(stream: Stream, after: proto.LogPosition, end: CommittedEnd): Promise<void> {
  const { begin } = stream.group;
  if (after.index < begin.index) {
    throw new FlotillaError(
      'POSITION_REMOVED',
      `after: record ${after.index} is no longer retained; ` +
        `the log begins with record ${begin.index + 1}, counter ${begin.nextCounter}`,
    );
  }
  if (after.index > end.index && !end.confirmed)
    throw new FlotillaError(
      'NOT_READY',
      `this node has committed ${end.index} records and has not reached record ${after.index}; use another node`,
    );
  const held = after.index > end.index ? undefined : await tailAt(stream, logIndex(after.index));
  if (held?.term === after.term && held.checksum === after.checksum) return;
  throw new FlotillaError(
    'POSITION_MISMATCH',
    `after: record ${after.index} is missing or different in this stream; the histories have diverged`,
  );
}

async function tailAt(stream: Stream, index: LogIndex): Promise<LogTail | undefined> {
  if (index === stream.group.begin.index) return stream.group.begin;
  const [record] = await stream.group.read(index, index, 1);
  return record === undefined ? undefined : tailAfter(record);
}
