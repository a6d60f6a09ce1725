import { runSliced, type TimeSlices } from '../../async/index.js';
import { firstWhere, type Work } from '../../base/index.js';
import { IndexFault, type IndexFolder, type IndexOutput, type IndexReader } from './folder.js';
import type { MemoryTable } from './memory-table.js';

interface CopyFile {
  readonly name: string;
  /** The address of the file's first byte. */
  readonly address: number;
  /** The file holds copies from the records after this log index. */
  readonly after: number;
}

/** A file grows to this fraction of the total size, so that there are few files and retention still frees space. */
const FILE_SHARE = 1 / 8;
const WRITE_BYTES = 256 * 1024;

/** The event copies of a stream on disk: one append-only address space, split into files that are never merged. */
export class CopyFiles {
  private readonly folder: IndexReader;
  /** In ascending order. */
  private readonly files: CopyFile[];

  /** Uses the files in `names` that start before the address `end`. */
  constructor(folder: IndexReader, names: readonly string[], end: number) {
    this.folder = folder;
    this.files = names
      .flatMap((name) => {
        const match = /^(\d+)-(\d+)\.events$/.exec(name);
        return match === null ? [] : [{ name, after: Number(match[1]), address: Number(match[2]) }];
      })
      .filter(({ address }) => address < end)
      .sort((left, right) => left.address - right.address);
  }

  get oldest(): CopyFile | undefined {
    return this.files[0];
  }

  get names(): string[] {
    return this.files.map(({ name }) => name);
  }

  read(address: number, length: number): Uint8Array | Promise<Uint8Array> {
    const file = this.files[firstWhere(this.files, (each) => each.address > address) - 1];
    if (file === undefined) throw new IndexFault('corrupt', `the file with the event copy at ${address} is missing`);
    return this.folder.read(file.name, address - file.address, length);
  }

  /** Writes a table's copies durably, overwriting any data from an interrupted attempt. */
  async append(
    folder: IndexFolder,
    { after, copies: { address, sink } }: MemoryTable,
    turns: TimeSlices,
  ): Promise<void> {
    if (sink.byteLength === 0) return;
    const { files } = this;
    const fileBytes = Math.max(folder.segmentBytes / 2, FILE_SHARE * (address - (files[0]?.address ?? address)));
    const last = files.at(-1);
    const hasSpace = last !== undefined && address - last.address < fileBytes;
    const file = hasSpace ? last : { name: `${after}-${address}.events`, after, address };
    if (!hasSpace) files.push(file);
    await folder.write(file.name, async (output) =>
      runSliced(turns, writing(output, sink.bytes, address - file.address)),
    );
  }

  /** Drops the files that hold only removed records, or `all` files, from the list and returns their names. */
  expire(removedThrough: number, all: boolean): string[] {
    const expired = all ? this.files.length : firstWhere(this.files, ({ after }) => after > removedThrough) - 1;
    return this.files.splice(0, expired).map(({ name }) => name);
  }
}

function* writing(output: IndexOutput, bytes: Uint8Array, position: number): Work<void> {
  for (let at = 0; at < bytes.byteLength; at += WRITE_BYTES) {
    output.write(bytes.subarray(at, at + WRITE_BYTES), position + at);
    yield;
  }
}
