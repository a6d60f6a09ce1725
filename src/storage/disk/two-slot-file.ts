import { assert, present } from '../../base/index.ts';
import type { Disk, DiskFile } from './disk.ts';
import { decodeChecked, encodeChecked, replaceFile, requireKnownFormat } from './durable-files.ts';
import { FileError } from './file-error.ts';
import { decodeLegacySlot } from './legacy-slot.ts';
import { isStoredAs, unlessCorrupt } from './scrubbing.ts';

const SLOT_SPACING_BYTES = 4096;
const SECTOR_BYTES = 512;
export const TWO_SLOT_FILE_BYTES = 2 * SLOT_SPACING_BYTES;

type SlotNumber = 0 | 1;

interface Slot<Content> {
  /** The valid slot with the higher sequence is the newer one. */
  readonly sequence: number;
  readonly content: Content;
}

/**
 * Stores a small value that changes often and must never be lost. The file is preallocated with two slots, which are
 * overwritten in place. A crash can tear only the slot being written, so the other stays valid.
 *
 * Slots are checksummed lines at offsets 0 and 4096, so they never share a sector.
 */
export class TwoSlotFile<Content> {
  readonly path: string;
  private readonly disk: Disk;
  /** The expected contents of each slot on disk. */
  private readonly slots: [Slot<Content>, Slot<Content>];
  private opened: DiskFile | undefined;
  /** The sequence number of the last write. Writes by any release increment it. */
  sequence: number;
  /** The slot known to be durable. It is not overwritten until the other slot is durable, so it survives a crash. */
  private durable: SlotNumber;
  private unsyncedWrites = 0;
  private content: Content;
  /** Whether both slots had the same sequence when the file was opened. */
  readonly agreed: boolean;

  private constructor(disk: Disk, path: string, newest: SlotNumber, slot: Slot<Content>, agreed: boolean) {
    this.disk = disk;
    this.path = path;
    this.slots = [slot, slot];
    this.durable = newest;
    this.sequence = slot.sequence;
    this.content = slot.content;
    this.agreed = agreed;
  }

  /** Creates and fsyncs the file with two identical slots. The caller must fsync the directory. */
  static async create<Content>(disk: Disk, path: string, content: Content): Promise<void> {
    await disk.writeFile(path, encodeFile({ sequence: 1, content }));
  }

  /**
   * Opens the file and makes its content durable. A killed process may have left the content only in the page cache,
   * and a power failure could otherwise undo it after it has been acted on. Throws DATA_LOSS if the file is missing or
   * neither slot is valid.
   */
  static async open<Content>(disk: Disk, path: string): Promise<TwoSlotFile<Content>> {
    const file = await openExisting(disk, path);
    try {
      const [first, second] = decodeSlots<Content>(path, await file.read(2 * SLOT_SPACING_BYTES));
      const newest = (second?.sequence ?? 0) > (first?.sequence ?? 0) ? second : first;
      if (newest === undefined) throw new FileError('DATA_LOSS', path, 'is corrupt: neither of its two slots is valid');
      const slots = new TwoSlotFile(disk, path, newest === first ? 0 : 1, newest, first?.sequence === second?.sequence);
      slots.opened = file;
      // The newest slot must be durable before the other is overwritten. After a failed fsync, Linux marks the pages
      // clean without writing them (Rebello et al., "Can Applications Recover from fsync Failures?"), so the content is
      // also written again.
      await file.sync();
      await slots.writeOlder(newest.content);
      return slots;
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /** The last content written, or the content of the newest valid slot after {@link open}. */
  get current(): Content {
    return this.content;
  }

  /**
   * Overwrites and fsyncs the slot that is not {@link durable}. Corruption of that slot rolls the content back by one
   * write, so use this only if that is harmless. Calls must not overlap.
   */
  async writeOlder(content: Content): Promise<void> {
    this.writeUnsynced(content);
    await this.sync();
  }

  /** Writes and fsyncs one slot and then the other, so that one corrupt slot cannot roll the content back. */
  async writeBoth(content: Content): Promise<void> {
    await this.writeOlder(content);
    this.writeOther();
    await this.file.sync();
  }

  /**
   * Writes the content without fsync. It survives a process crash, and after the next {@link sync} also a power
   * failure. Until then, further calls overwrite the same slot.
   */
  writeUnsynced(content: Content): void {
    this.content = content;
    this.sequence++;
    this.unsyncedWrites++;
    this.writeOther();
  }

  /** Resolves when all earlier writes are durable. */
  async sync(): Promise<void> {
    const covered = this.unsyncedWrites;
    if (covered === 0) return;
    await this.file.sync();
    // A write made during the fsync may not be durable yet. The slots swap roles only after an fsync with no such
    // write.
    if (this.unsyncedWrites !== covered) return;
    this.unsyncedWrites = 0;
    this.durable = this.durable === 0 ? 1 : 0;
  }

  get isSynced(): boolean {
    return this.unsyncedWrites === 0;
  }

  async close(): Promise<void> {
    const { opened } = this;
    this.opened = undefined;
    await opened?.close();
  }

  /** Allows writes again after {@link close}. The in-memory content is still current, so the file is not read. */
  async reopen(): Promise<void> {
    this.opened ??= await openExisting(this.disk, this.path);
  }

  /**
   * Whether the file holds what was written. Reads by path, because an open descriptor would not reveal a replaced
   * file. Skips a slot that is written during the check.
   */
  async isIntact(): Promise<boolean> {
    const expected = [...this.slots];
    const read = async (): Promise<(Slot<Content> | undefined)[]> =>
      decodeSlots<Content>(this.path, (await this.disk.readFile(this.path)) ?? new Uint8Array(0));
    const found = await unlessCorrupt(read());
    return expected.every((slot, at) => slot !== this.slots[at] || isStoredAs(found?.[at], slot));
  }

  /** Atomically replaces the file with the in-memory content. The file must be closed. */
  async restore(): Promise<void> {
    assert(this.opened === undefined, 'an open file cannot be replaced');
    const slot = { sequence: ++this.sequence, content: this.content };
    await replaceFile(this.disk, this.path, encodeFile(slot));
    this.slots.fill(slot);
    this.unsyncedWrites = 0;
  }

  private get file(): DiskFile {
    return present(this.opened, 'the file is not open');
  }

  private writeOther(): void {
    const other = this.durable === 0 ? 1 : 0;
    this.slots[other] = { sequence: this.sequence, content: this.content };
    this.file.write(encodeSlot(this.sequence, this.content), other * SLOT_SPACING_BYTES);
  }
}

/** The result of reading a two-slot file without opening it for writes. */
export interface SlotsOnDisk<Content> {
  /** The content of the newest valid slot, or undefined if neither is valid. */
  readonly newest: Content | undefined;
  /** The sequence number of the newest valid slot, or 0. */
  readonly sequence: number;
  /** The numbers (0 or 1) of the invalid slots. */
  readonly damaged: readonly number[];
}

/** Returns undefined if the file does not exist. */
export async function readSlots<Content>(disk: Disk, path: string): Promise<SlotsOnDisk<Content> | undefined> {
  const bytes = await disk.readFile(path);
  if (bytes === undefined) return undefined;
  const slots = decodeSlots<Content>(path, bytes);
  const valid = slots.filter((slot) => slot !== undefined).sort((a, b) => b.sequence - a.sequence);
  return {
    newest: valid[0]?.content,
    sequence: valid[0]?.sequence ?? 0,
    damaged: [0, 1].filter((number) => slots[number] === undefined),
  };
}

async function openExisting(disk: Disk, path: string): Promise<DiskFile> {
  const found = await disk.openFile(path);
  if (found === undefined) throw new FileError('DATA_LOSS', path, 'is missing');
  return found;
}

function encodeFile<Content>({ sequence, content }: Slot<Content>): Buffer {
  const bytes = Buffer.alloc(TWO_SLOT_FILE_BYTES);
  const slot = encodeSlot(sequence, content);
  bytes.set(slot, 0);
  bytes.set(slot, SLOT_SPACING_BYTES);
  return bytes;
}

function encodeSlot<Content>(sequence: number, content: Content): Buffer {
  const bytes = encodeChecked({ sequence, content });
  assert(bytes.byteLength <= SECTOR_BYTES, 'a slot must fit in one sector to be written atomically');
  return bytes;
}

function decodeSlots<Content>(path: string, bytes: Uint8Array): (Slot<Content> | undefined)[] {
  return [0, SLOT_SPACING_BYTES].map((at) => {
    const sector = bytes.subarray(at, at + SECTOR_BYTES);
    const slot = decodeChecked<Slot<Content>>(sector)?.content ?? decodeLegacySlot<Content>(sector);
    if (slot !== undefined) requireKnownFormat(path, slot);
    return slot;
  });
}
