import { assert, FlotillaError, type GroupId, LIMITS } from '../../base/index.js';
import type { PersistRequest } from '../../raft-group/index.js';
import type { WriteBuffers } from '../segment/index.js';
import type { GroupStore } from './group-store.js';
import { Journal, type JournalOptions, type StoreWrite } from './journal.js';
import { bytesOf, mergeByGroup, type PendingWrite, WriteQueue } from './write-queue.js';

export interface WriterOptions extends Omit<JournalOptions, 'onDraining'> {
  /** The writable Raft groups. `dismiss` removes entries from this map. */
  readonly stores: Map<GroupId, GroupStore>;
  readonly writeBuffers: WriteBuffers;
}

/** Runs the writes of all Raft groups of a node, one at a time. Queued calls are combined into the next write. */
export class Writer {
  readonly journal: Journal;
  /** The total bytes of records written so far. */
  bytesWritten = 0;
  private readonly options: WriterOptions;
  private readonly queue = new WriteQueue();
  private writing: Promise<void> | undefined;
  /** Raft groups to remove once the current write has finished. */
  private readonly leaving = new Map<GroupId, () => void>();
  private failure: FlotillaError | undefined;

  constructor(options: WriterOptions) {
    this.options = options;
    this.journal = new Journal({ ...options, onDraining: () => this.begin() });
  }

  /** Whether no write is running or queued. */
  get isIdle(): boolean {
    return this.writing === undefined && this.queue.length === 0;
  }

  persist(requests: readonly PersistRequest[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const isTaken = this.queue.push({ requests, bytes: bytesOf(requests), resolve, reject });
      assert(isTaken, `more than ${LIMITS.pendingPersists} disk writes are pending`);
      this.begin();
    });
  }

  /** Removes a Raft group from the writer. Resolves when no more writes to it will happen. */
  dismiss(group: GroupId): Promise<void> {
    return new Promise((resolve) => {
      this.leaving.set(group, resolve);
      this.begin();
    });
  }

  /** Resolves when all requested writes have reached their segments or failed. */
  async finish(): Promise<void> {
    await this.writing;
    this.journal.drain();
    this.begin();
    await this.writing;
  }

  /** Resolves when all earlier writes have finished, and the file that journaled them is deleted. */
  async removeJournal(): Promise<void> {
    const { journal } = this;
    await this.persist([]);
    const { removedFiles } = journal;
    while (journal.isInUse && journal.removedFiles === removedFiles) {
      if (this.failure !== undefined) throw this.failure;
      if (!journal.isDraining) journal.drain();
      await this.persist([]);
    }
    // The write that deletes the file resolves its callers before the deletion, so wait for one more write.
    await this.persist([]);
  }

  /** Rejects the queued calls and prevents further writes. */
  stop(failure: FlotillaError): void {
    this.failure = failure;
    for (const call of this.queue.drain()) call.reject(failure);
  }

  private get hasWork(): boolean {
    return this.queue.length > 0 || this.leaving.size > 0 || (this.journal.isDraining && this.failure === undefined);
  }

  private begin(): void {
    if (this.hasWork) this.writing ??= this.writeWaiting();
  }

  /** Never rejects. Failures are reported to the waiting callers and to `onFailure`. */
  private async writeWaiting(): Promise<void> {
    while (this.hasWork) {
      // Wait, so that other Raft groups that append in this event loop iteration share the fsync.
      if (this.journal.areManyBusy) await new Promise<void>((resolve) => this.options.clock.soon(resolve));
      const calls = this.queue.takeGroup();
      const leaving = [...this.leaving];
      this.leaving.clear();
      try {
        await this.write(calls);
        if (leaving.length > 0 && this.failure === undefined)
          await this.journal.forget(leaving.map(([group]) => group));
      } catch (error) {
        this.options.onFailure(error);
      }
      // This has no effect on calls that have already resolved.
      if (this.failure !== undefined) for (const call of calls) call.reject(this.failure);
      for (const [group, left] of leaving) {
        this.options.stores.delete(group);
        left();
      }
    }
    this.writing = undefined;
  }

  private settle(call: PendingWrite): void {
    let corruption: FlotillaError | undefined;
    for (const { group } of call.requests) corruption ??= this.options.stores.get(group)?.corruption;
    if (corruption === undefined) call.resolve();
    else call.reject(corruption);
  }

  private async write(calls: readonly PendingWrite[]): Promise<void> {
    if (this.failure !== undefined) return;
    const writes: StoreWrite[] = [];
    for (const [group, write] of mergeByGroup(calls)) {
      const store = this.options.stores.get(group);
      if (store === undefined) throw notStored(group);
      writes.push({ group, store, write });
    }
    await this.journal.write(writes);
    for (const { bytes } of calls) this.bytesWritten += bytes;
    // A marker's background fsync may have failed during this write.
    if (this.failure !== undefined) return;
    for (const call of calls) this.settle(call);
    for (const { store } of writes) await store.roll();
    if (this.journal.isDraining) await this.journal.emptyIfDrained();
    const { writeBuffers, isDiskOk } = this.options;
    // A flush that fails for lack of space would make all later writes to that database fail.
    if (writeBuffers.isFull && isDiskOk()) await writeBuffers.flushIfFull();
  }
}

export function notStored(group: GroupId): FlotillaError {
  return new FlotillaError('NOT_FOUND', `group ${group} is not stored on this node`);
}
