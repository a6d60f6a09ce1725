import { dirname } from 'node:path';
import { SerialQueue } from '../../async/index.ts';
import type { DatabaseEntry, DatabaseOptions, Disk, DiskDatabase } from '../disk/index.ts';
import { BlockPacker } from './table-blocks.ts';
import { TableWriter } from './table-writer.ts';

/**
 * Makes new databases pack their entries straight into a table, without a write-ahead log or a memtable. A write is
 * then durable only once its database is flushed or closed, so use this only in a directory that a crash discards.
 */
export function unsyncedDisk(disk: Disk): Disk {
  if (disk.isOfHost !== true) return disk;
  return { ...disk, createDatabase: async (path, options) => new PackingDatabase(disk, path, options) };
}

/** Handles consecutive appends itself. For anything else, it writes its table and continues with LevelDB. */
class PackingDatabase implements DiskDatabase {
  private readonly disk: Disk;
  private readonly path: string;
  private readonly options: DatabaseOptions;
  private readonly queue = new SerialQueue();
  /** Undefined once the files exist. */
  private packing: { readonly packer: BlockPacker; readonly table: TableWriter } | undefined;
  private last: number | undefined;
  private level: DiskDatabase | undefined;

  constructor(disk: Disk, path: string, options: DatabaseOptions) {
    this.disk = disk;
    this.path = path;
    this.options = options;
    const table = new TableWriter(disk);
    this.packing = { table, packer: new BlockPacker((block) => table.add(block)) };
  }

  write(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void> {
    return this.queue.run(async () => {
      const next = this.last === undefined ? (entries[0]?.index ?? 0) : this.last + 1;
      const isAppend = deleteFrom > deleteTo && entries.every(({ index }, at) => index === next + at);
      if (this.packing === undefined || !isAppend)
        return await (await this.open()).write(entries, deleteFrom, deleteTo);
      for (const entry of entries) this.packing.packer.add(entry);
      this.last = entries.at(-1)?.index ?? this.last;
    });
  }

  read(from: number, to: number, maxBytes: number): Promise<Uint8Array[]> {
    return this.queue.run(async () => (await this.open()).read(from, to, maxBytes));
  }

  scan(visit: (entries: readonly DatabaseEntry[]) => void): Promise<void> {
    return this.queue.run(async () => (await this.open()).scan(visit));
  }

  settle(): Promise<void> {
    return this.queue.run(() => this.level?.settle() ?? this.createFiles());
  }

  close(): Promise<void> {
    return this.queue.run(async () => {
      await this.createFiles();
      await this.level?.close();
    });
  }

  private async open(): Promise<DiskDatabase> {
    await this.createFiles();
    this.level ??= await this.disk.openDatabase(this.path, this.options);
    return this.level;
  }

  private async createFiles(): Promise<void> {
    const { packing, disk, path, options } = this;
    if (packing === undefined) return;
    this.packing = undefined;
    packing.packer.flush();
    if (this.last === undefined) this.level = await disk.createDatabase(path, options);
    else await packing.table.write(path);
    await disk.syncDirectory(dirname(path));
  }
}
