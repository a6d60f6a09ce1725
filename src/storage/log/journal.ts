import { type GroupId, LIMITS } from '../../base/index.js';
import type { Timer } from '../../raft-group/index.js';
import type { Boots } from '../directory/index.js';
import type { GroupStore } from './group-store.js';
import {
  JOURNAL_NAMES,
  type JournalEntry,
  type JournaledRecords,
  JournalFile,
  type JournalFileOptions,
  readJournal,
  removeJournalFiles,
} from './journal-file.js';
import { bytesOf, type GroupWrite } from './write-queue.js';

/** At least so many groups share an fsync: fewer would save too little to be written twice. */
const SHARING_GROUPS = 3;

/**
 * Larger writes share it too where so many groups are busy. Each group is seldom written to then, and a write of its
 * own would cost two fsyncs: one of its log, and one of its marker.
 */
const MANY_GROUPS = 8;

/** What a record takes in memory beside its bytes while it waits for its segment. */
const HELD_RECORD_BYTES = 300;

const NO_RECORD = new Uint8Array(0);

interface Draining {
  /** These groups have yet to write what they hold. */
  unflushed: GroupId[];
  /** A journal that has filled will be needed again at once. */
  readonly keepsFile: boolean;
}

export interface JournalOptions extends JournalFileOptions {
  /** Whether the disk has space for writing something twice. */
  readonly isDiskOk: () => boolean;
  /** How many groups must write at once to share the fsync. The simulator, which has only two, lowers it. */
  readonly sharingGroups?: number | undefined;
  /** It has begun to drain by itself: {@link Journal.write} is to be called, also with nothing to write. */
  readonly onDraining: () => void;
}

/** What one write does to one group, and where. */
export interface StoreWrite {
  readonly group: GroupId;
  readonly store: GroupStore;
  readonly write: GroupWrite;
}

/**
 * Lets groups share an fsync (docs/adr/0022-a-journal-shares-the-fsync.md). Where several have a little to append, it
 * goes into one file; the segments hold it in memory, and write it later with all that has come meanwhile.
 *
 * Every record that counts in the journal is in its group's log, or continues it. So a start has only to append what
 * the segments lack; and before a group loses records, the journal is told that its entries count no more.
 */
export class Journal {
  private readonly options: JournalOptions;
  /** Undefined while it is not in use. */
  private file: JournalFile | undefined;
  /** The groups that have records in it. */
  private readonly mentioned = new Map<GroupId, GroupStore>();
  /** What these take in memory at most. */
  private heldBytes = 0;
  /** While it drains, it takes nothing. */
  private draining: Draining | undefined;
  private timer: Timer | undefined;

  constructor(options: JournalOptions) {
    this.options = options;
  }

  /**
   * Has `replay` append to the groups what their segments lack, and begins empty then. `names`: of the folder of the
   * groups. Throws DATA_LOSS where the journal has lost something.
   */
  async recover(
    names: readonly string[],
    boots: Boots,
    replay: (journaled: JournaledRecords) => Promise<void>,
  ): Promise<void> {
    const { disk, groupsPath } = this.options;
    if (!names.some((name) => JOURNAL_NAMES.includes(name))) return await replay(new Map());
    const journaled = await readJournal(disk, groupsPath, boots);
    // Opening it makes the ballast free the disk space that the replay takes.
    if (journaled.size > 0) this.file = await JournalFile.open(this.options);
    await replay(journaled);
    await (this.file === undefined ? removeJournalFiles(disk, groupsPath) : this.removeFile());
  }

  get isDraining(): boolean {
    return this.draining !== undefined;
  }

  /** So many groups write that all of them had better share the fsync. */
  get areManyBusy(): boolean {
    return this.mentioned.size >= MANY_GROUPS;
  }

  /** The next writes bring all that it has into the segments, and empty it. */
  drain({ keepsFile = false } = {}): void {
    this.timer?.cancel();
    this.timer = undefined;
    if (this.isInUse) this.draining = { unflushed: this.draining?.unflushed ?? [...this.mentioned.keys()], keepsFile };
  }

  /** Resolves when all is durable. One at a time. */
  async write(writes: readonly StoreWrite[]): Promise<void> {
    if (this.isInUse) {
      if (!this.options.isDiskOk()) this.drain();
      else if (!this.isDraining && this.isFull) this.drain({ keepsFile: this.file?.isOld === false });
      await this.forget(writes.filter(({ write }) => removesRecords(write)).map(({ group }) => group));
    }
    const shared = this.sharing(writes);
    const own = writes.filter((each) => !shared.has(each)).map(({ store, write }) => store.write(write));
    if (shared.size > 0) own.push(this.append([...shared]));
    if (this.draining !== undefined) own.push(...this.flushSome(this.draining, writes));
    await Promise.all(own);
  }

  /** Empties it where it has drained. The last write was answered before; the next one waits for this. */
  async emptyIfDrained(): Promise<void> {
    if (this.draining?.unflushed.length !== 0) return;
    await (this.draining.keepsFile ? this.file?.rewind() : this.removeFile());
    this.mentioned.clear();
    this.heldBytes = 0;
    this.draining = undefined;
    if (this.isInUse) this.planDrain();
  }

  async close(): Promise<void> {
    this.timer?.cancel();
    await this.file?.close();
  }

  private get isInUse(): boolean {
    return this.heldBytes > 0 || this.file !== undefined;
  }

  /** A drain costs each group two fsyncs, so each should have gathered several batches by then. */
  private get isFull(): boolean {
    const { journalBytes, journalBytesPerGroup, journalBytesMax } = LIMITS;
    const wantedBytes = Math.max(journalBytes, this.mentioned.size * journalBytesPerGroup);
    return this.heldBytes >= Math.min(wantedBytes, journalBytesMax);
  }

  /** A large write has enough to fill an fsync of its own, and would be written twice. */
  private sharing(writes: readonly StoreWrite[]): ReadonlySet<StoreWrite> {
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
    // Before anything is on the disk: what does not continue its log must not be found there.
    for (const { store, write } of writes) store.requireNext(write.records);
    const entries = writes.flatMap(({ group, write }) => write.records.map(({ bytes }) => ({ group, bytes })));
    for (const { group, store } of writes) this.mentioned.set(group, store);
    for (const { bytes } of entries) this.heldBytes += bytes.byteLength + HELD_RECORD_BYTES;
    this.planDrain();
    await this.appendEntries(entries);
    for (const { store, write } of writes) store.hold(write.records);
  }

  private planDrain(): void {
    this.timer ??= this.options.clock.after(LIMITS.journalAgeMs, () => {
      this.drain();
      this.options.onDraining();
    });
  }

  /** A few beside each write, so that none waits for all. A group that is written to flushes by itself. */
  private flushSome(draining: Draining, writes: readonly StoreWrite[]): Promise<void>[] {
    const written = new Set(writes.map(({ group }) => group));
    const others = draining.unflushed.filter((group) => !written.has(group));
    const flushed = others.splice(0, LIMITS.groupsFlushedAtOnce);
    draining.unflushed = others;
    return flushed.flatMap((group) => this.mentioned.get(group)?.flush() ?? []);
  }

  /** The records of these groups go into their segments, and count no more here. Not beside a write. */
  async forget(groups: readonly GroupId[]): Promise<void> {
    const mentioned = groups.filter((group) => this.mentioned.has(group));
    if (mentioned.length === 0) return;
    await Promise.all(mentioned.map((group) => this.mentioned.get(group)?.flush()));
    await this.appendEntries(mentioned.map((group) => ({ group, bytes: NO_RECORD })));
    for (const group of mentioned) this.mentioned.delete(group);
  }

  private async appendEntries(entries: readonly JournalEntry[]): Promise<void> {
    this.file ??= await JournalFile.create(this.options);
    await this.file.append(entries);
  }

  private async removeFile(): Promise<void> {
    const { file } = this;
    this.file = undefined;
    await file?.remove();
  }
}

function removesRecords({ snapshot, truncateAfter }: GroupWrite): boolean {
  return snapshot !== undefined || truncateAfter !== undefined;
}
