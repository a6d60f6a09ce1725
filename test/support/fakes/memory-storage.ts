import {
  assert,
  type Counter,
  FlotillaError,
  type GroupId,
  type LogIndex,
  logIndex,
  present,
  type TimeBound,
} from '../../../src/base/index.ts';
import {
  type Checkpoint,
  decodeMembership,
  EMPTY_LOG_TAIL,
  follows,
  type LogRecord,
  type LogTail,
  type Membership,
  sha256Hex,
  tailAfter,
} from '../../../src/codecs/index.ts';
import { type HardState, isBehind, type LastEntry } from '../../../src/raft/index.ts';
import type {
  GroupDirectory,
  GroupLog,
  MachineKinds,
  NewGroup,
  PersistRequest,
  RecoveredGroup,
  Storage,
} from '../../../src/raft-group/index.ts';
import type { MachineKind, StateMachine } from '../../../src/state-machines/index.ts';

/** The part of a state machine kind that storage needs. */
type StoredMachine = Pick<MachineKind<never, StateMachine>, 'initial' | 'decode'>;

/** The persistent state of one Raft group. */
export interface GroupDisk {
  readonly machine: StoredMachine;
  hardState: HardState;
  /** The checkpoint that precedes the first of `records`. */
  checkpoint: Checkpoint;
  records: LogRecord[];
  commitIndex: LogIndex;
  /** Records per segment. The log can only be compacted at segment boundaries. Default: 1. */
  readonly segmentRecords?: number | undefined;
  deletedLog?: LastEntry | undefined;
  /** Set if the replica was deleted. Only `hardState` and `deletedLog` remain valid. */
  isTombstone?: true;
}

interface Call {
  readonly requests: readonly PersistRequest[];
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/**
 * An in-memory `Storage`. A write is durable only once its `persist` call has resolved. A test can hold calls, complete
 * them one at a time, or fail them.
 */
export class MemoryStorage implements Storage, GroupDirectory {
  readonly disks: Map<GroupId, GroupDisk>;
  /** Pending `persist` calls, oldest first. */
  readonly waiting: Call[] = [];
  /** While true, calls complete only through {@link completeNext}. */
  held = false;
  readRequests = 0;
  /** The Raft groups created so far. Tests may clear this list. */
  readonly created: GroupId[] = [];
  /** The number of snapshots installed. */
  snapshots = 0;
  private readonly logs = new Map<GroupId, MemoryLog>();
  private failure: { readonly error: unknown } | undefined;
  private readonly machines: MachineKinds;

  /** `machines` lists the state machine kinds available to Raft groups that are created later. */
  constructor(disks: Map<GroupId, GroupDisk>, machines: MachineKinds = {}) {
    this.disks = disks;
    this.machines = machines;
    for (const [group, disk] of disks) if (!disk.isTombstone) this.add(group, disk);
  }

  groups(): GroupId[] {
    return [...this.logs.keys()];
  }

  retiredGroups(): GroupId[] {
    return [...this.disks.keys()].filter((id) => !this.logs.has(id));
  }

  /** Adds a Raft group at run time. */
  add(id: GroupId, disk: GroupDisk): void {
    this.disks.set(id, disk);
    this.logs.set(id, new MemoryLog(disk, () => this.readRequests++));
  }

  async createGroup({ group, incarnation, machine, membership }: NewGroup): Promise<void> {
    const disk = emptyGroupDisk(membership, present(this.machines[machine], `the machine ${machine} is known`));
    this.created.push(group);
    const { hardState, deletedLog } = this.disks.get(group) ?? disk;
    this.add(group, { ...disk, hardState, deletedLog, checkpoint: { ...disk.checkpoint, incarnation } });
  }

  async retireGroup(id: GroupId): Promise<void> {
    await this.persist([{ group: id, records: [] }]);
    const disk = present(this.disks.get(id), `group ${id} is not stored`);
    const last = { lastIndex: tailOf(disk).index, lastTerm: tailOf(disk).term };
    if (disk.deletedLog === undefined || isBehind(disk.deletedLog, last)) disk.deletedLog = last;
    disk.isTombstone = true;
    this.logs.delete(id);
  }

  async removeGroup(id: GroupId): Promise<void> {
    await this.persist([{ group: id, records: [] }]);
    this.disks.delete(id);
    this.logs.delete(id);
  }

  group(id: GroupId): MemoryLog {
    return present(this.logs.get(id), `group ${id} is not stored`);
  }

  persist(requests: readonly PersistRequest[]): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure.error);
    return new Promise((resolve, reject) => {
      this.waiting.push({ requests, resolve, reject });
      if (!this.held) queueMicrotask(() => this.completeAll());
    });
  }

  /** Completes the oldest pending call. */
  completeNext(): void {
    const call = present(this.waiting.shift(), 'no write is in flight');
    this.snapshots += call.requests.filter(({ snapshot }) => snapshot !== undefined).length;
    try {
      for (const request of call.requests)
        apply(present(this.disks.get(request.group), `group ${request.group} is not stored`), request);
      call.resolve();
    } catch (error) {
      call.reject(error);
      this.fail(error);
    }
  }

  release(): void {
    this.held = false;
    this.completeAll();
  }

  /** Fails all pending and future writes. */
  fail(error: unknown): void {
    this.failure ??= { error };
    for (const call of this.waiting.splice(0)) call.reject(error);
  }

  async close(): Promise<void> {
    this.completeAll();
  }

  private completeAll(): void {
    while (!this.held && this.waiting.length > 0) this.completeNext();
  }
}

class MemoryLog implements GroupLog {
  readonly recovered: RecoveredGroup;
  private readonly disk: GroupDisk;
  private readonly onRead: () => void;

  constructor(disk: GroupDisk, onRead: () => void) {
    this.disk = disk;
    this.onRead = onRead;
    this.recovered = recover(disk);
  }

  async read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]> {
    this.onRead();
    const found: LogRecord[] = [];
    let bytes = 0;
    const { before } = this.disk.checkpoint;
    if (from <= before.index) throw new FlotillaError('POSITION_REMOVED', `record ${from} was compacted`);
    for (const record of this.disk.records.slice(from - 1 - before.index, to - before.index)) {
      bytes += record.bytes.byteLength;
      if (found.length > 0 && bytes > maxBytes) break;
      found.push(record);
    }
    return found;
  }

  async indexOfCounter(sought: Counter): Promise<LogIndex | undefined> {
    return this.disk.records.find(
      ({ firstCounter, eventCount }) => sought >= firstCounter && sought < firstCounter + eventCount,
    )?.index;
  }

  async indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    return this.disk.records.find(isLate)?.index;
  }

  cutPoint(index: LogIndex): LogIndex {
    const { segmentRecords = 1, checkpoint } = this.disk;
    return logIndex(Math.max(index - (index % segmentRecords), checkpoint.before.index));
  }

  async checkpointAt(index: LogIndex): Promise<Checkpoint> {
    return checkpointAt(this.disk, index);
  }

  /** Never requests a checkpoint, because recovery replays the records. */
  checkpointDue(): undefined {
    return undefined;
  }

  async indexOfBytes(maxBytes: number): Promise<LogIndex | undefined> {
    let bytes = 0;
    const last = this.disk.records.findLast((record) => {
      if (record.kind === 'events') bytes += record.bytes.byteLength;
      return bytes > maxBytes;
    });
    return last === undefined ? undefined : logIndex(last.index + 1);
  }

  async eventBytesFrom(index: LogIndex): Promise<number> {
    const records = this.disk.records.filter((record) => record.kind === 'events' && record.index >= index);
    return records.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
  }

  get storedBytes(): number {
    return this.disk.records.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
  }

  recordCommitIndex(index: LogIndex): void {
    if (index > this.disk.commitIndex) this.disk.commitIndex = index;
  }
}

export function emptyGroupDisk(membership: Membership, machine: StoredMachine): GroupDisk {
  return {
    machine,
    hardState: { term: EMPTY_LOG_TAIL.term, vote: undefined },
    checkpoint: {
      incarnation: 'ab'.repeat(16),
      before: EMPTY_LOG_TAIL,
      membership,
      membershipIndex: logIndex(0),
      state: machine.initial().encode(),
    },
    records: [],
    commitIndex: logIndex(0),
  };
}

/** Applies a request in the order that real storage uses: hard state, snapshot, truncation, records, compaction. */
function apply(disk: GroupDisk, { snapshot, truncateAfter, records, hardState, cutThrough }: PersistRequest): void {
  if (hardState !== undefined) disk.hardState = hardState;
  if (snapshot !== undefined) {
    assert(snapshot.incarnation === disk.checkpoint.incarnation, 'the snapshot is from another incarnation');
    assert(snapshot.before.index > disk.commitIndex, `a snapshot would replace committed record ${disk.commitIndex}`);
    disk.checkpoint = snapshot;
    disk.records = [];
    disk.commitIndex = snapshot.before.index;
  }
  if (truncateAfter !== undefined) {
    assert(truncateAfter >= disk.commitIndex, `committed record ${truncateAfter + 1} would be truncated`);
    disk.records.length = Math.min(disk.records.length, truncateAfter - disk.checkpoint.before.index);
  }
  for (const record of records) {
    assert(follows(tailOf(disk), record), `record ${record.index} does not continue the stored log`);
    assert(record.term <= disk.hardState.term, `record ${record.index} has a later term than the hard state`);
    disk.records.push(record);
  }
  if (cutThrough !== undefined && cutThrough > disk.checkpoint.before.index) {
    assert(cutThrough <= disk.commitIndex, `record ${cutThrough} would be compacted before it is committed`);
    const checkpoint = checkpointAt(disk, cutThrough);
    disk.records = disk.records.filter(({ index }) => index > cutThrough);
    disk.checkpoint = checkpoint;
  }
}

function checkpointAt({ machine, checkpoint, records }: GroupDisk, index: LogIndex): Checkpoint {
  if (index === checkpoint.before.index) return checkpoint;
  const last = present(
    records.find((record) => record.index === index),
    `record ${index} is stored`,
  );
  const set = records.findLast((record) => record.kind === 'configuration' && record.index <= index);
  const inForce = set === undefined ? {} : { membership: decodeMembership(set.payload), membershipIndex: set.index };
  return { ...checkpoint, ...inForce, before: tailAfter(last), state: stateAt(machine, checkpoint, records, index) };
}

function stateAt(
  kind: StoredMachine,
  { state }: Checkpoint,
  records: readonly LogRecord[],
  index: LogIndex,
): Uint8Array {
  const machine = kind.decode(state);
  for (const record of records) if (record.index <= index) machine.apply(record, sha256Hex);
  return machine.encode();
}

function recover(disk: GroupDisk): RecoveredGroup {
  const { machine, records, hardState, checkpoint } = disk;
  const configured = records
    .filter(({ kind }) => kind === 'configuration')
    .map(({ index, payload }) => ({ index, membership: decodeMembership(payload) }));
  const tail = tailOf(disk);
  const commitIndex = logIndex(Math.max(checkpoint.before.index, Math.min(disk.commitIndex, tail.index)));
  return {
    hardState,
    begin: checkpoint.before,
    tail,
    termStarts: records
      .filter(({ term }, position) => (records[position - 1] ?? checkpoint.before).term !== term)
      .map(({ index, term }) => ({ index, term })),
    memberships: [{ index: checkpoint.membershipIndex, membership: checkpoint.membership }, ...configured],
    commitIndex,
    state: stateAt(machine, checkpoint, records, commitIndex),
    incarnation: checkpoint.incarnation,
    machine: 'stream',
    ...(disk.deletedLog && { deletedLog: disk.deletedLog }),
  };
}

function tailOf({ records, checkpoint }: GroupDisk): LogTail {
  const last = records.at(-1);
  return last === undefined ? checkpoint.before : tailAfter(last);
}
