import { BackupFolder, type BackupManifest } from '../../src/backup/directory/backup-folder.ts';
import { BackupWriter } from '../../src/backup/directory/backup-writer.ts';
import { actorId, counter, logIndex, term } from '../../src/base/index.ts';
import {
  type Checkpoint,
  EMPTY_LOG_TAIL,
  encodeCheckpoint,
  encodeMembership,
  type LogRecord,
  type LogTail,
  packBody,
  sealRecord,
  tailAfter,
} from '../../src/codecs/index.ts';
import { BATCH_HEADER_BYTES, writeBatchHeader } from '../../src/event/index.ts';
import type { Disk } from '../../src/storage/disk/disk.ts';
import { CLUSTER, INCARNATION, membershipOf, stateAfter } from '../storage/fixture.ts';

export const SUBJECT = { stream: 'default', clusterId: CLUSTER, incarnation: INCARNATION };

/** Describes a batch: its event count, bytes per event, receiving node and timestamp. */
export interface BatchSketch {
  readonly count?: number;
  readonly bytes?: number;
  readonly actor?: number;
  readonly timestampMs?: number;
}

/** Builds the log of a stream with three replicas. */
export class StreamLog {
  readonly checkpoint: Checkpoint;
  readonly records: LogRecord[] = [];
  tail: LogTail;

  /** The log starts after the `earlier` records, as if retention had deleted them. */
  constructor(earlier: readonly LogRecord[] = []) {
    const last = earlier.at(-1);
    const before = last === undefined ? EMPTY_LOG_TAIL : tailAfter(last);
    this.tail = before;
    this.checkpoint = {
      incarnation: INCARNATION,
      before,
      membership: membershipOf(1, 2, 3),
      membershipIndex: logIndex(0),
      state: stateAfter(earlier),
    };
  }

  /** Appends one record that contains these batches. */
  add(...sketches: BatchSketch[]): LogRecord {
    let base: number = this.tail.nextCounter;
    const batches = sketches.map(({ count = 1, bytes = 10, actor = 1, timestampMs = 1000 }) => {
      const { body, checksum } = packBody(
        Array.from({ length: count }, (_, at) => ({ namespace: `/n/${at}`, data: Buffer.alloc(bytes, at) })),
      );
      const batch = Buffer.alloc(BATCH_HEADER_BYTES + body.byteLength);
      const header = {
        baseCounter: counter(base),
        count,
        actor: actorId(actor),
        timestampMs,
        producer: 0,
        epoch: 0,
        sequence: 0,
      };
      writeBatchHeader(batch, 0, { ...header, flags: 0, bodyLength: body.byteLength, bodyChecksum: checksum });
      batch.set(body, BATCH_HEADER_BYTES);
      base += count;
      return batch;
    });
    const payload = Buffer.concat(batches);
    return this.seal(
      'events',
      base - this.tail.nextCounter,
      payload,
      Math.max(...sketches.map(({ timestampMs = 1000 }) => timestampMs)),
    );
  }

  addConfiguration(...actors: number[]): LogRecord {
    return this.seal('configuration', 0, encodeMembership(membershipOf(...actors)));
  }

  addMany(records: number, sketch: BatchSketch = {}): LogRecord[] {
    return Array.from({ length: records }, () => this.add(sketch));
  }

  private seal(kind: 'events' | 'configuration', eventCount: number, payload: Uint8Array, timestampMs = 0): LogRecord {
    const unsealed = {
      kind,
      term: term(Math.max(3, this.tail.term)),
      eventCount,
      payloadBytes: payload.byteLength,
      appendedMs: timestampMs,
    };
    const record = sealRecord(this.tail, unsealed, (target) => target.set(payload));
    this.tail = tailAfter(record);
    this.records.push(record);
    return record;
  }
}

/** Writes the records to a new backup, or appends them to an existing one. */
export async function backUpRecords(
  path: string,
  { checkpoint }: StreamLog,
  records: readonly LogRecord[],
  options: { fileBytes?: number; disk?: Disk; confirmed?: boolean; laterMs?: number } = {},
): Promise<BackupManifest> {
  const { fileBytes = 4096, disk, confirmed = true, laterMs = 0 } = options;
  const folder = await BackupFolder.open(path, disk);
  const writer = await BackupWriter.begin({
    activeVersion: 9,
    folder,
    subject: SUBJECT,
    checkpoint: encodeCheckpoint(checkpoint),
    fileBytes,
    utcMs: () => Date.now() + laterMs,
  });
  for (const record of records) await writer.add(record);
  return await writer.finish(confirmed);
}

/** Reads and verifies all records of a backup. */
export async function recordsOf(path: string): Promise<LogRecord[]> {
  const records: LogRecord[] = [];
  for await (const part of (await BackupFolder.open(path)).records()) records.push(...part);
  return records;
}
