import { advanced, FlotillaError, ignoreFailure, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import { encodeCheckpoint, type LogTail, type proto, tailAfter } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { type GroupLog, type Storage, systemClock } from '../../raft-group/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { Dispatcher, StreamingCall } from '../context/dispatcher.ts';
import type { Sink } from '../context/sink.ts';
import { findStream, requireIncarnation, type Streams } from '../context/streams.ts';
import { type CommittedEnd, committedEnd } from '../read/read-position.ts';
import { Reader, type ReadResources } from '../read/read-resources.ts';
import { BackupPace } from './backup-pace.ts';

export interface BackupSource {
  readonly streams: Streams;
  /** Empty while the cluster is still forming. */
  readonly clusterId: () => string;
  readonly activeVersion: () => number;
  readonly storage: Pick<Storage, 'group'>;
  readonly readResources: ReadResources;
  readonly dispatcher: Dispatcher;
}

/** Mirrors the request in proto/flotilla/v1/backup_service.proto. */
export type LogRequest = Pick<proto.ReadLogRequest, 'stream'> & Partial<proto.ReadLogRequest>;

/** Sent in order: `started`, checkpoint chunks, then records in their stored encoding. */
export type LogPart =
  | ({ readonly kind: 'started' } & proto.LogStarted)
  | { readonly kind: 'checkpoint'; readonly piece: Uint8Array }
  | { readonly kind: 'records'; readonly records: readonly Uint8Array[] };

/** Streams stored logs for backups. Each reader has its own cursor and flow control. */
export class BackupUseCases {
  /** Sends a stream's log to a sink, from its start or after the caller's last record. */
  readonly readLog: StreamingCall<LogRequest, LogPart>;

  constructor(source: BackupSource) {
    const { dispatcher, readResources } = source;
    this.readLog = dispatcher.registerStreaming(OPERATIONS.readLog, ({ caller, sink, signal }, request) =>
      readResources.admit(async () => {
        const stream = await findStream(source.streams, request.stream);
        requireIncarnation(stream, request.incarnation ?? '');
        const range = { stream, after: request.after, end: await committedEnd(stream) };
        await sendLog(source, range, sink, new Reader(readResources, signal));
      }, caller),
    );
  }
}

interface LogRange {
  readonly stream: Stream;
  readonly after: proto.LogPosition | undefined;
  readonly end: CommittedEnd;
}

export async function sendLog(
  { storage, clusterId, activeVersion, readResources }: BackupSource,
  { stream, after, end }: LogRange,
  sink: Sink<LogPart>,
  reader: Reader,
): Promise<void> {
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
    activeVersion: activeVersion(),
  });
  for (let offset = 0; offset < checkpoint.bytes.byteLength; offset += LIMITS.snapshotChunkBytes) {
    const piece = checkpoint.bytes.subarray(offset, offset + LIMITS.snapshotChunkBytes);
    await sink.send({ kind: 'checkpoint', piece });
  }
  const pace = new BackupPace(systemClock, () => ({
    commitIndex: stream.group.commitIndex,
    startedReads: readResources.startedReads,
  }));
  const range = { after: logIndex(after?.index ?? checkpoint.index), through: end.index, pace };
  await sendRecords(stream, range, sink, reader);
}

async function sendRecords(
  stream: Stream,
  range: { after: LogIndex; through: LogIndex; pace: BackupPace },
  sink: Sink<LogPart>,
  reader: Reader,
): Promise<void> {
  for (let next = logIndex(range.after + 1), lastCount = 0; next <= range.through;) {
    const last = logIndex(Math.min(range.through, next - 1 + (await range.pace.next(lastCount))));
    if (reader.isDue) await reader.next();
    // Release the records before waiting for a slow reader.
    const { count, taken } = await reader.withRecords(async () => {
      const records = await stream.group.read(next, last, LIMITS.readChunkBytes);
      const sent = sink.send({ kind: 'records', records: records.map(({ bytes }) => bytes) });
      sent?.catch(ignoreFailure);
      return { count: records.length, taken: sent };
    });
    await taken;
    lastCount = count;
    next = advanced(next, logIndex(next + count), 'copying the log');
  }
}

const NO_CHECKPOINT = { index: logIndex(0), bytes: new Uint8Array(0) };

/** Returns the checkpoint that precedes the first retained record. */
async function checkpointAtBegin(
  { group: { begin } }: Stream,
  stored: GroupLog,
): Promise<{ index: LogIndex; bytes: Uint8Array }> {
  // While a snapshot is being installed, the disk still holds the old log.
  if (stored.cutPoint(begin.index) !== begin.index)
    throw new FlotillaError('NOT_READY', "this node's log is being replaced: try again, or use another node");
  return { index: begin.index, bytes: encodeCheckpoint(await stored.checkpointAt(begin.index)) };
}

/** Verifies that the caller's last record is in this log. Otherwise the backup would mix two histories. */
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
