import { crc32 } from 'node:zlib';
import { ByteSink, ignoreFailure } from '../../../base/index.ts';
import type { Block } from './block.ts';
import { FileWriter } from './file-writer.ts';
import type { FileEntry, IndexFolder, RunTarget } from './folder.ts';
import type { KeyedPostings } from './keyed-postings.ts';
import { seedOf } from './run.ts';
import { StreamedFile } from './streamed-file.ts';

/** Blocks are written while they are still in the CPU's cache. */
const WRITE_BYTES = 256 * 1024;

/** Receives the postings of a run, in order. */
export interface RunWriter extends Pick<FileWriter, 'add' | 'addLeaf'> {
  /** Whether enough blocks for a write are waiting in memory. If so, await {@link drain} soon. */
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
  try {
    await fill(writer);
    return await writer.finish();
  } catch (error) {
    await writer.abandon(error);
    throw error;
  }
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
  /** The unwritten blocks of the finished files, followed by those of the open file. */
  private readonly content = new ByteSink();
  /** The first file that is not stored completely, once a part of it is. */
  private started: StreamedFile | undefined;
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
    return this.storedFiles < this.files.length || this.content.byteLength >= WRITE_BYTES;
  }

  async drain(): Promise<void> {
    let rest = this.content.bytes;
    for (const { name, bytes } of this.files.slice(this.storedFiles)) {
      this.started ??= new StreamedFile(this.folder, name);
      const missing = bytes - this.started.bytes;
      await this.started.append(rest.subarray(0, missing));
      await this.started.finish();
      this.started = undefined;
      rest = rest.subarray(missing);
    }
    this.storedFiles = this.files.length;
    if (this.file !== undefined && rest.byteLength > 0) {
      this.started ??= new StreamedFile(this.folder, this.file.name);
      await this.started.append(rest);
    }
    this.content.clear();
  }

  async abandon(cause: unknown): Promise<void> {
    await this.started?.abandon(cause).catch(ignoreFailure);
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
    return { name, seed, writer: new FileWriter(this.content, { seed, compresses }) };
  }

  private finishFile(): void {
    if (this.file === undefined) return;
    const { name, seed, writer } = this.file;
    const { layout, range } = writer.finish();
    this.files.push({ name, seed, ...layout, ...range });
    this.file = undefined;
  }
}
