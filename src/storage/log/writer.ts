import { assert, FlotillaError, type GroupId, LIMITS } from '../../base/index.ts';
import type { PersistRequest } from '../../raft-group/index.ts';
import type { WriteBuffers } from '../segment/index.ts';
import type { GroupStore } from './group-store.ts';
import { Journal, type JournalOptions, type StoreWrite } from './journal.ts';
import { ReopeningQueue } from './reopening-queue.ts';
import { bytesOf, mergeByGroup, type PendingWrite, WriteQueue } from './write-queue.ts';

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
  private readonly reopening = new ReopeningQueue(() => this.begin());
  private isFinishing = false;
  private writing: Promise<void> | undefined;
  /** Raft groups to remove once the current write has finished. */
  private readonly leaving: [group: GroupId, left: () => void][] = [];
  private failure: FlotillaError | undefined;

  constructor(options: WriterOptions) {
    this.options = options;
    this.journal = new Journal({ ...options, onDraining: () => this.begin() });
  }

  /** Whether no write is running or queued. */
  get isIdle(): boolean {
    return this.writing === undefined && this.queue.length + this.reopening.length === 0;
  }

  persist(requests: readonly PersistRequest[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const hasRoom = this.queue.length + this.reopening.length < LIMITS.pendingPersists;
      const isTaken = hasRoom && this.queue.push({ requests, bytes: bytesOf(requests), resolve, reject });
      assert(isTaken, `more than ${LIMITS.pendingPersists} disk writes are pending`);
      this.begin();
    });
  }

  /** Removes a Raft group from the writer. Resolves when no more writes to it will happen. */
  dismiss(group: GroupId): Promise<void> {
    return new Promise((resolve) => {
      this.leaving.push([group, resolve]);
      this.begin();
    });
  }

  /** Resolves when all requested writes have reached their segments or failed. */
  async finish(): Promise<void> {
    this.isFinishing = true;
    this.begin();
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
    for (const call of [...this.reopening.take('all'), ...this.queue.drain()]) call.reject(failure);
  }

  private get hasWork(): boolean {
    const { journal, reopening } = this;
    if (this.queue.length > 0 || this.leaving.length > 0 || reopening.hasOpened) return true;
    if (this.failure !== undefined) return false;
    return this.isFinishing ? reopening.length > 0 || journal.isDraining : journal.canContinueDrain;
  }

  private begin(): void {
    if (this.hasWork) this.writing ??= this.writeWaiting();
  }

  /** Never rejects. Failures are reported to the waiting callers and to `onFailure`. */
  private async writeWaiting(): Promise<void> {
    while (this.hasWork) {
      // Wait, so that other Raft groups that append in this event loop iteration share the fsync.
      if (this.journal.areManyBusy) await new Promise<void>((resolve) => this.options.clock.soon(resolve));
      const queued = this.queue.takeGroup();
      const leaving = this.leaving.splice(0);
      // These must follow all earlier writes, so they wait for closed databases.
      const isBarrier = this.isFinishing || leaving.length > 0 || queued.some(({ requests }) => requests.length !== 1);
      const calls = isBarrier ? [...this.reopening.take('all'), ...queued] : this.writable(queued);
      try {
        await this.write(calls, isBarrier);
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

  /** Sets aside the calls that need a closed database, and adds the earlier ones whose database has opened. */
  private writable(queued: PendingWrite[]): PendingWrite[] {
    const { reopening, options } = this;
    const isClosed = ({ group }: PersistRequest): boolean => options.stores.get(group)?.isDatabaseClosed === true;
    if (queued.some(({ requests }) => requests.some(isClosed))) {
      const writes = [...mergeByGroup(queued)].flatMap(([group, write]) => {
        const store = options.stores.get(group);
        return store === undefined || reopening.has(group) ? [] : [{ group, store, write }];
      });
      const journaled = this.journal.selectJournaled(writes);
      for (const { group, store, write } of writes.filter((each) => !journaled.has(each)))
        if (store.isDatabaseClosed && write.records.length > 0) reopening.open(group, store);
    } else if (reopening.length === 0) return queued;
    const rest = queued.filter((call) => !reopening.hold(call));
    return [...reopening.take('opened'), ...rest];
  }

  private settle(call: PendingWrite): void {
    let corruption: FlotillaError | undefined;
    for (const { group } of call.requests) corruption ??= this.options.stores.get(group)?.corruption;
    if (corruption === undefined) call.resolve();
    else call.reject(corruption);
  }

  private async write(calls: readonly PendingWrite[], isBarrier: boolean): Promise<void> {
    if (this.failure !== undefined) return;
    const writes: StoreWrite[] = [];
    for (const [group, write] of mergeByGroup(calls)) {
      const store = this.options.stores.get(group);
      if (store === undefined) throw notStored(group);
      writes.push({ group, store, write });
    }
    await this.journal.write(writes, isBarrier);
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
