import { assert, type Random } from '../../base/index.ts';
import type { SimulatedDatabase } from './disk-database.ts';

/** The unit of atomic disk writes. */
const SECTOR_BYTES = 512;

export type Inode = SimulatedFile | SimulatedDirectory | SimulatedDatabase;

/** A file with its contents in the page cache and its durable contents on disk. */
export class SimulatedFile {
  readonly kind = 'file';
  content: Buffer;
  private durable: Buffer;
  private unsynced: { readonly position: number; readonly bytes: Uint8Array }[] = [];

  constructor(content: Uint8Array = new Uint8Array()) {
    this.content = Buffer.from(content);
    this.durable = Buffer.alloc(0);
    if (content.byteLength > 0) this.unsynced.push({ position: 0, bytes: this.content });
  }

  get writes(): number {
    return this.unsynced.length;
  }

  write(bytes: Uint8Array, position: number): void {
    this.content = withBytes(this.content, bytes, position);
    this.unsynced.push({ position, bytes: Uint8Array.from(bytes) });
  }

  /** Makes the first `writes` unsynced writes durable. */
  sync(writes = this.unsynced.length): void {
    for (const { position, bytes } of this.unsynced.splice(0, writes))
      this.durable = withBytes(this.durable, bytes, position);
  }

  /**
   * After a failed fsync, Linux marks the pages as clean. They remain readable until a power failure, but no later
   * fsync writes them.
   */
  syncFailed(): void {
    this.unsynced = [];
  }

  /** Simulates a power failure, in which each unsynced sector may survive. Returns true if anything was lost. */
  loseUnsynced(random: Random): boolean {
    const before = this.content;
    for (const { position, bytes } of this.unsynced) {
      for (let from = 0; from < bytes.byteLength; from += SECTOR_BYTES) {
        if (random() < 0.5)
          this.durable = withBytes(this.durable, bytes.subarray(from, from + SECTOR_BYTES), position + from);
      }
    }
    this.unsynced = [];
    this.content = Buffer.from(this.durable);
    return !before.equals(this.content);
  }

  /** A durable copy of the current content. */
  copy(): SimulatedFile {
    const copy = new SimulatedFile(this.content);
    copy.sync();
    return copy;
  }

  equals(other: Inode | undefined): boolean {
    return other?.kind === 'file' && other.content.equals(this.content);
  }

  /** Replaces the contents on disk with corrupt ones. */
  damage(content: Buffer): void {
    this.content = content;
    this.durable = Buffer.from(content);
    this.unsynced = [];
  }
}

/** Writes `bytes` at `position`, in place if they fit. Any gap after the old end is filled with zeros. */
function withBytes(content: Buffer, bytes: Uint8Array, position: number): Buffer {
  const end = position + bytes.byteLength;
  const target = end > content.byteLength ? Buffer.concat([content, Buffer.alloc(end - content.byteLength)]) : content;
  target.set(bytes, position);
  return target;
}

interface NameChange {
  /** For the removal that is half of a move, whether the other half is durable. */
  readonly hasArrived?: () => boolean;
  readonly removed: string | undefined;
  readonly made: { readonly name: string; readonly inode: Inode } | undefined;
}

/** A directory whose entries are durable only after it is synced. A power failure can undo the latest changes. */
export class SimulatedDirectory {
  readonly kind = 'directory';
  readonly entries = new Map<string, Inode>();
  private readonly durable = new Map<string, Inode>();
  private unsynced: NameChange[] = [];

  get changes(): number {
    return this.unsynced.length;
  }

  make(name: string, inode: Inode): void {
    this.change({ removed: undefined, made: { name, inode } });
  }

  remove(name: string): void {
    if (this.entries.has(name)) this.change({ removed: name, made: undefined });
  }

  rename(from: string, to: string): void {
    const inode = this.entries.get(from);
    assert(inode !== undefined, `${from} does not exist`);
    this.change({ removed: from, made: { name: to, inode } });
  }

  /** A journal commits a move as a whole, so a power failure never loses both names. */
  move(from: string, target: SimulatedDirectory, to: string): void {
    const inode = this.entries.get(from);
    assert(inode !== undefined, `${from} does not exist`);
    target.make(to, inode);
    this.change({ removed: from, made: undefined, hasArrived: () => target.durable.get(to) === inode });
  }

  sync(changes = this.unsynced.length): void {
    for (const change of this.unsynced.splice(0, changes)) applyChange(change, this.durable);
  }

  /**
   * Simulates a power failure in this subtree. File system journals preserve order, so only the latest changes are
   * lost. Returns true if anything was lost.
   */
  loseUnsynced(random: Random): boolean {
    const torn = this.unsynced.findIndex(({ hasArrived }) => hasArrived?.() === false);
    const kept = Math.floor(random() * ((torn === -1 ? this.unsynced.length : torn) + 1));
    let lost = kept < this.unsynced.length;
    this.sync(kept);
    this.unsynced = [];
    this.entries.clear();
    for (const [name, inode] of this.durable) {
      this.entries.set(name, inode);
      if (inode.loseUnsynced(random)) lost = true;
    }
    return lost;
  }

  /** A durable copy of the whole tree. */
  copy(): SimulatedDirectory {
    const copy = new SimulatedDirectory();
    for (const [name, inode] of this.entries) copy.make(name, inode.copy());
    copy.sync();
    return copy;
  }

  equals(other: Inode | undefined): boolean {
    if (other?.kind !== 'directory' || other.entries.size !== this.entries.size) return false;
    return [...this.entries].every(([name, inode]) => inode.equals(other.entries.get(name)));
  }

  private change(change: NameChange): void {
    applyChange(change, this.entries);
    this.unsynced.push(change);
  }
}

function applyChange({ removed, made }: NameChange, names: Map<string, Inode>): void {
  if (removed !== undefined) names.delete(removed);
  if (made !== undefined) names.set(made.name, made.inode);
}
