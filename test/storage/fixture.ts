import { cp, mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { TestContext } from 'node:test';
import {
  actorId,
  type GroupId,
  groupId,
  type LogIndex,
  logIndex,
  type Member,
  seededRandom,
  term,
} from '../../src/base/index.ts';
import { MACHINES } from '../../src/cluster/index.ts';
import {
  EMPTY_LOG_TAIL,
  encodeMembership,
  type LogRecord,
  type LogTail,
  type Membership,
  sealRecord,
  sha256Hex,
  tailAfter,
} from '../../src/codecs/index.ts';
import type { PersistRequest } from '../../src/raft-group/index.ts';
import { systemClock } from '../../src/raft-group/time/system-clock.ts';
import type { RecordKind } from '../../src/state-machines/index.ts';
import { StreamMachine } from '../../src/state-machines/stream/index.ts';
import type { Disk } from '../../src/storage/disk/disk.ts';
import {
  type LevelStorage,
  type NodeDirectory,
  openNodeDirectory,
  openStorage,
  type StorageOptions,
} from '../../src/storage/index.ts';
import { scratchRoot } from '../support/scratch-root.ts';

export const GROUP: GroupId = groupId(1);
export const INCARNATION = '0123456789abcdef0123456789abcdef';
export const CLUSTER = 'c'.repeat(32);

export function membersOf(...actors: number[]): Member[] {
  return actors.map((actor) => ({
    actor: actorId(actor),
    instance: String(actor).padStart(32, '0'),
    address: `127.0.0.1:${3000 + actor}`,
  }));
}

/** Returns a membership in which all actors are voters. */
export function membershipOf(...actors: number[]): Membership {
  const members = membersOf(...actors).map(({ actor, instance }) => ({ actor, instance }));
  return { voters: actors.map(actorId), outgoing: [], learners: [], members };
}

/** Creates a temporary directory that is removed after the test. */
export async function scratchDirectory(t: TestContext): Promise<string> {
  const path = await mkdtemp(join(scratchRoot(), 'flotilla-storage-'));
  // A database that is still closing may create files, so retry the removal.
  afterwards(t, () => rm(path, { recursive: true, force: true, maxRetries: 10, retryDelay: 50 }));
  return path;
}

const undone = new WeakMap<TestContext, (() => Promise<void>)[]>();

/**
 * Registers a cleanup function. They run in reverse order after the test, so a directory is removed only after its
 * users are closed.
 */
export function afterwards(t: TestContext, undo: () => Promise<void>): void {
  const undos = undone.get(t) ?? [];
  if (undos.length === 0) {
    undone.set(t, undos);
    t.after(async () => {
      for (const each of undos.toReversed()) await each();
    });
  }
  undos.push(undo);
}

/**
 * Copies a directory at one point in time, as a kill would leave it. Sealed segments are converted to tables in the
 * background, so this retries if any file changed during the copy.
 */
export async function copyOf(t: TestContext, path: string): Promise<string> {
  for (;;) {
    const copy = await scratchDirectory(t);
    const before = await listingOf(path);
    const isWhole = await cp(path, copy, { recursive: true, filter: recreateIfLock }).then(() => true, isGone);
    if (isWhole && before === (await listingOf(path))) return copy;
    await rm(copy, { recursive: true });
  }
}

/** Windows refuses to read a lock file while it is held. It is empty, so this creates it and returns false. */
async function recreateIfLock(source: string, target: string): Promise<boolean> {
  if (basename(source) !== 'LOCK') return true;
  await writeFile(target, '', { mode: 0o600 });
  return false;
}

/**
 * Lists every file with its size and modification time. A file deleted meanwhile shows as a difference in the next
 * listing.
 */
async function listingOf(path: string): Promise<string> {
  const names = (await readdir(path, { recursive: true })).sort();
  const lines = names.map(async (name) => {
    const found = await stat(join(path, name), { bigint: true }).catch(isGone);
    return `${name} ${found && `${found.size} ${found.mtimeNs}`}`;
  });
  return (await Promise.all(lines)).join('\n');
}

function isGone(error: NodeJS.ErrnoException): false {
  if (error.code === 'ENOENT') return false;
  throw error;
}

export interface OpenNode {
  readonly directory: NodeDirectory;
  readonly storage: LevelStorage;
  readonly failures: unknown[];
  close(): Promise<void>;
}

/** Opens actor 1 in `dataDir`, and closes it after the test if it is still open. */
export async function openNode(
  t: TestContext | undefined,
  dataDir: string,
  segmentBytes = 64 * 1024,
  disk?: Disk,
  options: Partial<StorageOptions> = {},
): Promise<OpenNode> {
  const directory = await openNodeDirectory({ dataDir, actor: actorId(1), hasPeers: false });
  const failures: unknown[] = [];
  let storage: LevelStorage;
  try {
    storage = await openStorage({
      directory,
      clock: systemClock,
      machines: MACHINES,
      ...(disk === undefined ? {} : { disk }),
      ...options,
      segmentBytes,
      onFailure: (error) => failures.push(error),
    });
  } catch (error) {
    await directory.close();
    throw error;
  }
  let closed: Promise<void> | undefined;
  const close = (): Promise<void> => {
    closed ??= storage.close().finally(() => directory.close());
    return closed;
  };
  if (t !== undefined) afterwards(t, close);
  return { directory, storage, failures, close };
}

/** Creates a node that has one empty Raft group and has joined a cluster. */
export async function newNode(
  t: TestContext | undefined,
  dataDir: string,
  segmentBytes?: number,
  disk?: Disk,
): Promise<OpenNode> {
  const node = await openNode(t, dataDir, segmentBytes, disk);
  await node.storage.createGroup({
    group: GROUP,
    incarnation: INCARNATION,
    machine: 'stream',
    membership: membershipOf(1),
  });
  await node.directory.joinCluster(CLUSTER);
  return node;
}

interface RecordOptions {
  readonly kind?: RecordKind;
  readonly term?: number;
  readonly events?: number;
  readonly bytes?: number;
  readonly membership?: Membership;
  readonly timestampMs?: number;
  /**
   * The byte to fill the payload with. The default is random bytes, which do not compress and so appear on disk
   * unchanged.
   */
  readonly fill?: number;
}

/** Seals records one after another, as a leader does. */
export class RecordChain {
  readonly records: LogRecord[] = [];
  private readonly origin: LogTail;

  constructor(origin: LogTail = EMPTY_LOG_TAIL) {
    this.origin = origin;
  }

  get tail(): LogTail {
    const last = this.records.at(-1);
    return last === undefined ? this.origin : tailAfter(last);
  }

  add(options: RecordOptions = {}): LogRecord {
    const kind = options.membership !== undefined ? 'configuration' : (options.kind ?? 'events');
    const payload = options.membership !== undefined ? encodeMembership(options.membership) : this.payload(options);
    const record = sealRecord(
      this.tail,
      {
        kind,
        term: term(options.term ?? Math.max(1, this.tail.term)),
        eventCount: kind === 'events' ? (options.events ?? 1) : 0,
        payloadBytes: payload.byteLength,
        ...(options.timestampMs === undefined ? {} : { appendedMs: options.timestampMs }),
      },
      (target) => target.set(payload),
    );
    this.records.push(record);
    return record;
  }

  addMany(count: number, options: RecordOptions = {}): LogRecord[] {
    return Array.from({ length: count }, () => this.add(options));
  }

  truncate(index: number): void {
    this.records.length = index - this.origin.index;
  }

  private payload({ bytes = 100, fill }: RecordOptions): Uint8Array {
    if (fill !== undefined) return new Uint8Array(bytes).fill(fill);
    const random = seededRandom(this.tail.index);
    // The state machine reads the second byte as the flags of a batch.
    return Uint8Array.from({ length: bytes }, () => Math.floor(random() * 256)).fill(0, 1, 2);
  }
}

/** Builds a persist request for the records, with a hard state in the last record's term. */
export function append(records: readonly LogRecord[], truncateAfter?: number): PersistRequest[] {
  const last = records.at(-1);
  return [
    {
      group: GROUP,
      records,
      ...(last === undefined ? {} : { hardState: { term: last.term, vote: undefined } }),
      ...(truncateAfter === undefined ? {} : { truncateAfter: logIndex(truncateAfter) }),
    },
  ];
}

/** Reads the whole log of `GROUP` in chunks. */
export async function readAll(storage: LevelStorage, chunkBytes = 64 * 1024): Promise<LogRecord[]> {
  const log = storage.group(GROUP);
  const records: LogRecord[] = [];
  for (;;) {
    const from = logIndex((records.at(-1)?.index ?? log.recovered.begin.index) + 1);
    const part = await log.read(from, logIndex(Number.MAX_SAFE_INTEGER), chunkBytes);
    if (part.length === 0) return records;
    records.push(...part);
  }
}

/** Returns the encoded machine state after applying these records. */
export function stateAfter(records: readonly LogRecord[]): Uint8Array {
  const machine = StreamMachine.initial();
  for (const record of records) machine.apply(record, sha256Hex);
  return machine.encode();
}

export function checksums(records: readonly { index: LogIndex; checksum: number }[]): string[] {
  return records.map(({ index, checksum }) => `${index}:${checksum}`);
}

export function groupPath(dataDir: string): string {
  return join(dataDir, 'node-1', 'groups', String(GROUP));
}

export function segmentsPath(dataDir: string): string {
  return join(groupPath(dataDir), 'segments');
}
