import { BoundedQueue, type GroupId, LIMITS, type LogIndex } from '../../base/index.ts';
import type { Checkpoint, LogRecord } from '../../codecs/index.ts';
import type { HardState } from '../../raft/index.ts';
import type { IndexedState, LogCopy, PersistRequest } from '../../raft-group/index.ts';

/** A queued `persist` call. */
export interface PendingWrite {
  readonly requests: readonly PersistRequest[];
  readonly bytes: number;
  resolve(): void;
  reject(error: unknown): void;
}

/**
 * Implements group commit. Calls that arrive during a write are queued and combined into the next one, so throughput is
 * not limited to one call per fsync.
 */
export class WriteQueue extends BoundedQueue<PendingWrite> {
  constructor() {
    super(LIMITS.pendingPersists);
  }

  /** Dequeues the calls for the next write, oldest first: as many as fit in the size limit, but at least one. */
  takeGroup(): PendingWrite[] {
    const first = this.shift();
    if (first === undefined) return [];
    const taken = [first];
    for (let { bytes } = first; ;) {
      const next = this.peek();
      if (next === undefined || bytes + next.bytes > LIMITS.writeGroupBytes) return taken;
      bytes += next.bytes;
      taken.push(next);
      this.shift();
    }
  }
}

export function bytesOf(requests: readonly Pick<PersistRequest, 'records'>[]): number {
  let total = 0;
  for (const { records } of requests) for (const { bytes } of records) total += bytes.byteLength;
  return total;
}

/** All changes that one write makes to one Raft group. */
export interface GroupWrite {
  /** If set, the log is first replaced with an empty one that starts at this snapshot. */
  snapshot: Checkpoint | undefined;
  /** If set, all records after this index are removed before the append. */
  truncateAfter: LogIndex | undefined;
  readonly records: LogRecord[];
  hardState: HardState | undefined;
  /** If set, the records up to this index are deleted as the last step. */
  cutThrough: LogIndex | undefined;
  /** Checkpoints of segments that existed before this write. */
  readonly checkpoints: IndexedState[];
  /** A write with a copy changes the end of the log in no other way. */
  copy?: LogCopy;
}

/**
 * Merges the requests into one write per Raft group, with the same effect as running them in order. Records that a
 * later request truncates are never written, and only the last hard state is written.
 */
export function mergeByGroup(calls: readonly Pick<PendingWrite, 'requests'>[]): Map<GroupId, GroupWrite> {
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
  { snapshot, truncateAfter, records, hardState, cutThrough, checkpoint, copy }: PersistRequest,
): void {
  if (snapshot !== undefined) {
    Object.assign(write, { snapshot, truncateAfter: undefined, cutThrough: undefined });
    write.records.length = 0;
  }
  if (truncateAfter !== undefined) {
    const first = write.records.findIndex(({ index }) => index > truncateAfter);
    if (first !== -1) write.records.length = first;
    // If some of this write's own records remain, the truncation does not reach the records on disk.
    if (write.records.length === 0 && (write.truncateAfter === undefined || truncateAfter < write.truncateAfter))
      write.truncateAfter = truncateAfter;
  }
  for (const record of records) write.records.push(record);
  if (hardState !== undefined) write.hardState = hardState;
  if (cutThrough !== undefined) write.cutThrough = cutThrough;
  if (checkpoint !== undefined) write.checkpoints.push(checkpoint);
  if (copy !== undefined) write.copy = copy;
}
