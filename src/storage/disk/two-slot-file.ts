import { assert, FlotillaError, present } from '../../base/index.js';
import type { Disk, DiskFile } from './disk.js';
import { decodeChecked, encodeChecked, replaceFile, requireKnownFormat } from './durable-files.js';
import { decodeLegacySlot } from './legacy-slot.js';
import { isStoredAs, unlessCorrupt } from './scrubbing.js';

const SLOT_SPACING_BYTES = 4096;
const SECTOR_BYTES = 512;
export const TWO_SLOT_FILE_BYTES = 2 * SLOT_SPACING_BYTES;

type SlotNumber = 0 | 1;

interface Slot<Content> {
  /** The valid slot with the greater one is the newer. */
  readonly sequence: number;
  readonly content: Content;
}

/**
 * A few numbers that change often and must never be lost: a preallocated file of
 * two slots, written in place. A crash tears at most the slot that was being
 * written, and the other one stands.
 *
 * Slots are checked lines at bytes 0 and 4096, so that they never share a sector.
 */
export class TwoSlotFile<Content> {
  readonly path: string;
  private readonly disk: Disk;
  /** What each slot on disk must hold. */
  private readonly slots: [Slot<Content>, Slot<Content>];
  private opened: DiskFile | undefined;
  /** Of the last write. Every release increases it. */
  sequence: number;
  /** The slot that is on disk. It is not written again before the other one is, so a crash finds it whole. */
  private durable: SlotNumber;
  private unsyncedWrites = 0;
  private content: Content;
  /** Whether both slots held the same when the file was opened. */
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

  /** Makes the file, fsynced, with both slots alike. The caller syncs the directory. */
  static async create<Content>(disk: Disk, path: string, content: Content): Promise<void> {
    await disk.writeFile(path, encodeFile({ sequence: 1, content }));
  }

  /**
   * What it holds is durable: a process that was killed may have left it in the system's memory only, and a power cut
   * would take it back from whoever has acted on it. Throws DATA_LOSS where the file is missing or neither slot is
   * valid.
   */
  static async open<Content>(disk: Disk, path: string): Promise<TwoSlotFile<Content>> {
    const file = await openExisting(disk, path);
    try {
      const [first, second] = decodeSlots<Content>(path, await file.read(2 * SLOT_SPACING_BYTES));
      const newest = (second?.sequence ?? 0) > (first?.sequence ?? 0) ? second : first;
      if (newest === undefined)
        throw new FlotillaError('DATA_LOSS', `${path} is corrupt: neither of its two slots is valid`);
      const slots = new TwoSlotFile(disk, path, newest === first ? 0 : 1, newest, first?.sequence === second?.sequence);
      slots.opened = file;
      // The newest slot is on disk before the other one is touched, unless its fsync had failed: Linux takes such
      // pages for clean (Rebello et al., "Can Applications Recover from fsync Failures?"). So it is written again.
      await file.sync();
      await slots.writeOlder(newest.content);
      return slots;
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /** What was written last; after {@link open}, what the newest valid slot holds. */
  get current(): Content {
    return this.content;
  }

  /**
   * Overwrites the slot that is not {@link durable}, and makes it so. Damage to it
   * then rolls the content back by one write; use it where that is harmless. One
   * write at a time.
   */
  async writeOlder(content: Content): Promise<void> {
    this.note(content);
    await this.sync();
  }

  /** Overwrites both slots in turn, each durable before the next: afterwards no single damage can roll it back. */
  async writeBoth(content: Content): Promise<void> {
    await this.writeOlder(content);
    this.writeOther();
    await this.file.sync();
  }

  /**
   * Hands the content to the operating system and returns: it survives the end
   * of this process, and with the next {@link sync} a power cut. Until then each
   * further note goes to the same slot.
   */
  note(content: Content): void {
    this.content = content;
    this.sequence++;
    this.unsyncedWrites++;
    this.writeOther();
  }

  /** Resolves when everything noted before is on disk. */
  async sync(): Promise<void> {
    const covered = this.unsyncedWrites;
    if (covered === 0) return;
    await this.file.sync();
    // What was noted meanwhile may be half way to the disk; the slots change places when a sync finds no such thing.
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

  /** Allows writing again after {@link close}. The content in memory still applies, so nothing is read. */
  async reopen(): Promise<void> {
    this.opened ??= await openExisting(this.disk, this.path);
  }

  /**
   * Whether the file at the path holds what was written, which an open descriptor would not show. A slot that is
   * written during the check is skipped.
   */
  async isIntact(): Promise<boolean> {
    const expected = [...this.slots];
    const read = async (): Promise<(Slot<Content> | undefined)[]> =>
      decodeSlots<Content>(this.path, (await this.disk.readFile(this.path)) ?? new Uint8Array(0));
    const found = await unlessCorrupt(read());
    return expected.every((slot, at) => slot !== this.slots[at] || isStoredAs(found?.[at], slot));
  }

  /** Atomically replaces the file with the content in memory. It must be closed. */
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

/** What is in such a file, read without being able to write to it. */
export interface SlotsOnDisk<Content> {
  /** Of the newest valid slot; undefined where neither is valid. */
  readonly newest: Content | undefined;
  /** Of that slot, or 0. */
  readonly sequence: number;
  /** The slots that are not valid: 0, 1. */
  readonly damaged: readonly number[];
}

/** Undefined where there is no such file. */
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
  if (found === undefined) throw new FlotillaError('DATA_LOSS', `${path} is missing`);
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
