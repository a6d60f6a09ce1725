import { BoundedQueue, type GroupId, LIMITS, type LogIndex } from '../../base/index.js';
import type { HardState } from '../../raft/index.js';
import type { IndexedState, PersistRequest } from '../../raft-group/index.js';
import type { Checkpoint, LogRecord } from '../../wire/index.js';

/** A call of persist that waits. */
export interface WaitingWrite {
  readonly requests: readonly PersistRequest[];
  readonly bytes: number;
  resolve(): void;
  reject(error: unknown): void;
}

/**
 * Group commit: calls that come in while a write is under way wait here and go
 * together into the next one, so that a disk that syncs a thousand times a
 * second takes more than a thousand calls.
 */
export class WriteQueue extends BoundedQueue<WaitingWrite> {
  constructor() {
    super(LIMITS.pendingPersists);
  }

  /** The calls of the next write, oldest first: as many as fit into its bound, at least one. */
  takeGroup(): WaitingWrite[] {
    const taken: WaitingWrite[] = [];
    for (let bytes = 0; ; ) {
      const next = this.peek();
      if (next === undefined || (taken.length > 0 && bytes + next.bytes > LIMITS.writeGroupBytes)) return taken;
      bytes += next.bytes;
      taken.push(next);
      this.shift();
    }
  }
}

export function bytesOf(requests: readonly Pick<PersistRequest, 'records'>[]): number {
  return requests.reduce(
    (sum, { records }) => records.reduce((bytes, record) => bytes + record.bytes.byteLength, sum),
    0,
  );
}

/** Everything that one write does to one group. */
export interface GroupWrite {
  /** Replace the log by an empty one that builds on this first. */
  snapshot: Checkpoint | undefined;
  /** Remove every record above this index first. */
  truncateAfter: LogIndex | undefined;
  readonly records: LogRecord[];
  hardState: HardState | undefined;
  /** Give up the records up to this one at last. */
  cutThrough: LogIndex | undefined;
  /** Checkpoints of segments in the log as it was before this write. */
  readonly checkpoints: IndexedState[];
}

/**
 * One write per group that does what the requests of these calls do one after another:
 * records that a later request truncates are never written, and of several hard
 * states the last one is.
 */
export function mergeByGroup(calls: readonly Pick<WaitingWrite, 'requests'>[]): Map<GroupId, GroupWrite> {
  const merged = new Map<GroupId, GroupWrite>();
  for (const { requests } of calls) {
    for (const request of requests) {
      const write = merged.get(request.group) ?? emptyWrite();
      merged.set(request.group, write);
      addTo(write, request);
    }
  }
  return merged;
}

function emptyWrite(): GroupWrite {
  return {
    snapshot: undefined,
    truncateAfter: undefined,
    records: [],
    hardState: undefined,
    cutThrough: undefined,
    checkpoints: [],
  };
}

function addTo(
  write: GroupWrite,
  { snapshot, truncateAfter, records, hardState, cutThrough, checkpoint }: PersistRequest,
): void {
  if (snapshot !== undefined) {
    Object.assign(write, { snapshot, truncateAfter: undefined, cutThrough: undefined });
    write.records.length = 0;
  }
  if (truncateAfter !== undefined) {
    const first = write.records.findIndex(({ index }) => index > truncateAfter);
    if (first !== -1) write.records.length = first;
    // Where records of this very write are left in front of it, the truncation does not reach what is on disk.
    if (write.records.length === 0 && (write.truncateAfter === undefined || truncateAfter < write.truncateAfter))
      write.truncateAfter = truncateAfter;
  }
  for (const record of records) write.records.push(record);
  if (hardState !== undefined) write.hardState = hardState;
  if (cutThrough !== undefined) write.cutThrough = cutThrough;
  if (checkpoint !== undefined) write.checkpoints.push(checkpoint);
}
