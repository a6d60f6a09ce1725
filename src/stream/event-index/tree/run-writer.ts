import { crc32 } from 'node:zlib';
import { ByteSink } from '../../../base/index.js';
import type { Block } from './block.js';
import { FileWriter } from './file-writer.js';
import type { FileEntry, IndexFolder, RunTarget } from './folder.js';
import type { KeyedPostings } from './keyed-postings.js';
import { seedOf } from './run.js';

/** Receives the postings of a run, in order. */
export interface RunWriter extends Pick<FileWriter, 'add' | 'addLeaf'> {
  /** Whether finished files are waiting in memory. If so, await {@link drain} soon. */
  readonly mustDrain: boolean;
  drain(): Promise<void>;
}

/** Writes and fsyncs the files of a run, except for its manifest. */
export async function writeRun(
  folder: Pick<IndexFolder, 'write'>,
  target: RunTarget,
  fill: (writer: RunWriter) => Promise<void>,
): Promise<FileEntry[]> {
  const writer = new SplitWriter(folder, target);
  await fill(writer);
  return await writer.finish();
}

interface OpenFile {
  readonly name: string;
  readonly seed: number;
  readonly writer: FileWriter;
}

/** Splits postings into files. No file refers to a key or a count of another, so each can be replaced alone. */
class SplitWriter implements RunWriter {
  private readonly folder: Pick<IndexFolder, 'write'>;
  private readonly target: RunTarget;
  private readonly files: FileEntry[] = [];
  private storedFiles = 0;
  /** The content of the finished files that are not stored yet, followed by that of the open file. */
  private readonly content = new ByteSink();
  private file: OpenFile | undefined;

  constructor(folder: Pick<IndexFolder, 'write'>, target: RunTarget) {
    this.folder = folder;
    this.target = target;
  }

  add(postings: KeyedPostings): void {
    const writer = this.file?.writer;
    // The postings that a link key has for one record must stay together.
    if (writer !== undefined && writer.weightedBytes >= this.target.fileBytes && !writer.endsWithRecord(postings))
      this.finishFile();
    this.file ??= this.startFile();
    this.file.writer.add(postings);
  }

  addLeaf(leaf: Block): boolean {
    return this.file?.writer.addLeaf(leaf) === true;
  }

  get mustDrain(): boolean {
    return this.storedFiles < this.files.length;
  }

  async drain(): Promise<void> {
    let rest = this.content.bytes;
    for (const { name, bytes } of this.files.slice(this.storedFiles)) {
      await this.folder.write(name, async (output) => output.write(rest.subarray(0, bytes), 0));
      rest = rest.subarray(bytes);
    }
    this.storedFiles = this.files.length;
    const started = Buffer.from(rest);
    this.content.clear();
    this.content.append(started, 0, started.byteLength);
  }

  async finish(): Promise<FileEntry[]> {
    this.finishFile();
    await this.drain();
    return this.files;
  }

  private startFile(): OpenFile {
    const { output, coverage, compresses } = this.target;
    const name = `${output}${this.files.length}.part`;
    const seed = crc32(name, seedOf(coverage));
    const write = (bytes: Uint8Array): void => this.content.append(bytes, 0, bytes.byteLength);
    return { name, seed, writer: new FileWriter({ write }, { seed, compresses }) };
  }

  private finishFile(): void {
    if (this.file === undefined) return;
    const { name, seed, writer } = this.file;
    const { layout, range } = writer.finish();
    this.files.push({ name, seed, ...layout, ...range });
    this.file = undefined;
  }
}
