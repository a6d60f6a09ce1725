import { type GroupId, LIMITS } from '../../base/index.ts';
import type { Timer } from '../../raft-group/index.ts';
import { type Boots, type ExpectedFiles, JOURNAL_FILE } from '../directory/index.ts';
import type { GroupStore } from './group-store.ts';
import {
  JOURNAL_NAMES,
  type JournalEntry,
  type JournaledRecords,
  JournalFile,
  type JournalFileOptions,
  readJournal,
  removeJournalFiles,
} from './journal-file.ts';
import { bytesOf, type GroupWrite } from './write-queue.ts';

/** The minimum number of Raft groups that share an fsync. With fewer, the saving does not justify writing twice. */
const SHARING_GROUPS = 3;

/**
 * With this many busy Raft groups, larger writes use the journal too. Each Raft group is then written rarely, and a
 * direct write would cost two fsyncs: one for its log and one for its marker.
 */
const MANY_GROUPS = 8;

/** The memory overhead of a record that is waiting to be flushed to its segment. */
const HELD_RECORD_BYTES = 300;

const NO_RECORD = new Uint8Array(0);

interface Draining {
  /** Raft groups that have not flushed their journaled records yet. */
  unflushed: GroupId[];
  /** The unflushed Raft groups whose database is being opened in the background, or has been. */
  readonly reopened: Map<GroupId, 'opening' | 'open'>;
  /** Whether to rewind the file instead of deleting it. A journal that filled up will be needed again immediately. */
  readonly keepsFile: boolean;
}

export interface JournalOptions extends JournalFileOptions {
  readonly expected: ExpectedFiles;
  /** Whether the disk has enough space to write records twice. */
  readonly isDiskOk: () => boolean;
  /**
   * The number of Raft groups that must write together to share an fsync. The simulator has only two, so it lowers
   * this.
   */
  readonly sharingGroups?: number | undefined;
  /** Called when a drain can continue. {@link Journal.write} must then be called, even with nothing to write. */
  readonly onDraining: () => void;
}

/** A write to one Raft group, with its target store. */
export interface StoreWrite {
  readonly group: GroupId;
  readonly store: GroupStore;
  readonly write: GroupWrite;
}

/**
 * Lets Raft groups share an fsync (ADR 22). Small appends to several Raft groups are written to one file. Each segment
 * holds its records in memory, and writes them later in one batch.
 *
 * Every valid record in the journal is either in its Raft group's log or continues it, so startup only has to append
 * the records that the segments lack. Before a Raft group discards records, its journal entries are invalidated.
 */
export class Journal {
  private readonly options: JournalOptions;
  /** Undefined while the journal is not in use. */
  private file: JournalFile | undefined;
  /** The Raft groups that have records in the journal. */
  private readonly journaledGroups = new Map<GroupId, GroupStore>();
  /** An upper bound for the memory that the journaled records use. */
  private heldBytes = 0;
  /** Set during a drain, when the journal accepts no new records. */
  private draining: Draining | undefined;
  private timer: Timer | undefined;
  /** The number of times that the journal file has been deleted. */
  removedFiles = 0;

  constructor(options: JournalOptions) {
    this.options = options;
  }

  /**
   * Calls `replay` to append the journaled records that the segments lack, and then removes the journal. `names` is the
   * listing of `groups/`. Throws DATA_LOSS if the journal has lost records.
   */
  async recover(
    names: readonly string[],
    boots: Boots,
    replay: (journaled: JournaledRecords) => Promise<void>,
  ): Promise<void> {
    const { disk, groupsPath, expected } = this.options;
    const expectedFiles = expected.names;
    if (![...names, ...expectedFiles].some((name) => JOURNAL_NAMES.includes(name))) return await replay(new Map());
    const journaled = await readJournal(disk, groupsPath, { ...boots, expectedFiles });
    // Opening the journal makes the ballast release the disk space that the replay needs.
    if (journaled.size > 0) this.file = await JournalFile.open(this.options);
    await replay(journaled);
    await expected.delete(JOURNAL_FILE);
    await (this.file === undefined ? removeJournalFiles(disk, groupsPath) : this.removeFile());
  }

  get isDraining(): boolean {
    return this.draining !== undefined;
  }

  /** Whether a drain is in progress, and is not just waiting for databases to open. */
  get canContinueDrain(): boolean {
    if (this.draining === undefined) return false;
    const { unflushed, reopened } = this.draining;
    const next = unflushed.slice(0, LIMITS.groupsFlushedAtOnce);
    return next.length === 0 || next.some((group) => reopened.get(group) !== 'opening');
  }

  /** Whether enough Raft groups are writing that all of them should use the journal. */
  get areManyBusy(): boolean {
    return this.journaledGroups.size >= MANY_GROUPS;
  }

  /** Starts a drain. The next writes flush all journaled records to their segments, and the journal is then emptied. */
  drain({ keepsFile = false } = {}): void {
    this.timer?.cancel();
    this.timer = undefined;
    if (this.isInUse)
      this.draining = { unflushed: [...this.journaledGroups.keys()], reopened: new Map(), ...this.draining, keepsFile };
  }

  /**
   * Resolves when all writes are durable. Calls must not overlap. With `isBarrier`, a drain advances even if it has to
   * wait for closed databases.
   */
  async write(writes: readonly StoreWrite[], isBarrier: boolean): Promise<void> {
    if (this.isInUse) {
      if (!this.options.isDiskOk()) this.drain();
      else if (!this.isDraining && this.isFull) this.drain({ keepsFile: this.file?.isOld === false });
      await this.forget(writes.filter(({ write }) => removesRecords(write)).map(({ group }) => group));
    }
    const shared = this.selectJournaled(writes);
    const own = writes.filter((each) => !shared.has(each)).map(({ store, write }) => store.write(write));
    if (shared.size > 0) own.push(this.append([...shared]));
    if (this.draining !== undefined) own.push(...this.flushSome(this.draining, writes, isBarrier));
    await Promise.all(own);
  }

  /**
   * Empties the journal if a drain has finished. Runs after one write is acknowledged and before the next write starts.
   */
  async emptyIfDrained(): Promise<void> {
    if (this.draining?.unflushed.length !== 0) return;
    await (this.draining.keepsFile ? this.file?.rewind() : this.removeFile());
    this.journaledGroups.clear();
    this.heldBytes = 0;
    this.draining = undefined;
    if (this.isInUse) this.scheduleDrain();
  }

  async close(): Promise<void> {
    this.timer?.cancel();
    await this.file?.close();
  }

  get isInUse(): boolean {
    return this.heldBytes > 0 || this.file !== undefined;
  }

  /**
   * Whether the journal is due for a drain. A drain costs each Raft group two fsyncs, so each Raft group should have
   * accumulated several batches by then.
   */
  private get isFull(): boolean {
    const { journalBytes, journalBytesPerGroup, journalBytesMax } = LIMITS;
    const wantedBytes = Math.max(journalBytes, this.journaledGroups.size * journalBytesPerGroup);
    return this.heldBytes >= Math.min(wantedBytes, journalBytesMax);
  }

  /** Selects the writes to journal. A large write justifies its own fsync, and journaling would write it twice. */
  selectJournaled(writes: readonly StoreWrite[]): ReadonlySet<StoreWrite> {
    const { areManyBusy } = this;
    const { sharingGroups = SHARING_GROUPS } = this.options;
    const areEnough = areManyBusy || writes.length >= sharingGroups;
    if (!areEnough || this.isDraining || !this.options.isDiskOk()) return new Set();
    const batches = writes.filter(
      ({ store, write }) => store.onlyAppends(write) && bytesOf([write]) <= LIMITS.journaledBatchBytes,
    );
    if (areManyBusy || batches.length >= MANY_GROUPS) return new Set(batches);
    const small = batches.filter(({ write }) => bytesOf([write]) <= LIMITS.journaledWriteBytes);
    return new Set(small.length < sharingGroups ? [] : small);
  }

  private async append(writes: readonly StoreWrite[]): Promise<void> {
    // Check before writing, because the journal must never contain a record that does not continue its log.
    for (const { store, write } of writes) store.requireNext(write.records);
    const entries = writes.flatMap(({ group, write }) => write.records.map(({ bytes }) => ({ group, bytes })));
    for (const { group, store } of writes) this.journaledGroups.set(group, store);
    for (const { bytes } of entries) this.heldBytes += bytes.byteLength + HELD_RECORD_BYTES;
    this.scheduleDrain();
    await this.appendEntries(entries);
    for (const { store, write } of writes) store.hold(write.records);
  }

  private scheduleDrain(): void {
    this.timer ??= this.options.clock.after(LIMITS.journalAgeMs, () => {
      this.drain();
      this.options.onDraining();
    });
  }

  /**
   * Flushes a few Raft groups with each write, so that no write waits for all of them. A Raft group that is part of the
   * write flushes anyway.
   */
  private flushSome(draining: Draining, writes: readonly StoreWrite[], isBarrier: boolean): Promise<void>[] {
    const written = new Set(writes.map(({ group }) => group));
    const others = draining.unflushed.filter((group) => !written.has(group));
    const flushed = others
      .slice(0, LIMITS.groupsFlushedAtOnce)
      .filter((group) => isBarrier || this.prepareFlush(draining, group));
    draining.unflushed = others.filter((group) => !flushed.includes(group));
    return flushed.flatMap((group) => this.journaledGroups.get(group)?.flush() ?? []);
  }

  /** Opens a Raft group's database in the background if its flush needs that. Returns whether the flush can start. */
  private prepareFlush({ reopened }: Draining, group: GroupId): boolean {
    if (reopened.has(group)) return reopened.get(group) === 'open';
    const store = this.journaledGroups.get(group);
    if (store === undefined || !store.isDatabaseClosed || store.isFlushed) return true;
    reopened.set(group, 'opening');
    void store.reopen().then(() => {
      reopened.set(group, 'open');
      this.options.onDraining();
    });
    return false;
  }

  /** Flushes these Raft groups and invalidates their journal entries. Must not run concurrently with a write. */
  async forget(groups: readonly GroupId[]): Promise<void> {
    const mentioned = groups.filter((group) => this.journaledGroups.has(group));
    if (mentioned.length === 0) return;
    await Promise.all(mentioned.map((group) => this.journaledGroups.get(group)?.flush()));
    await this.appendEntries(mentioned.map((group) => ({ group, bytes: NO_RECORD })));
    for (const group of mentioned) this.journaledGroups.delete(group);
  }

  private async appendEntries(entries: readonly JournalEntry[]): Promise<void> {
    if (this.file === undefined) {
      this.file = await JournalFile.create(this.options);
      await this.options.expected.add(JOURNAL_FILE);
    }
    await this.file.append(entries);
  }

  private async removeFile(): Promise<void> {
    await this.options.expected.delete(JOURNAL_FILE);
    const { file } = this;
    this.file = undefined;
    await file?.remove();
    this.removedFiles++;
  }
}

function removesRecords({ snapshot, truncateAfter }: GroupWrite): boolean {
  return snapshot !== undefined || truncateAfter !== undefined;
}
