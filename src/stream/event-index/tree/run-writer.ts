import { crc32 } from 'node:zlib';
import { ByteSink, ByteSource } from '../../../base/index.js';
import { holdsCopies, KEY_KINDS } from '../keys/keys.js';
import type { Block, Row } from './block.js';
import { FileWriter } from './file-writer.js';
import type { FileEntry, FileRange, IndexFolder, RunTarget } from './folder.js';
import { encodeHeader, HEADER_BYTES, seedOf, soleEntry } from './run.js';

/** Receives the postings of a run, in order. */
export interface RunWriter extends Pick<FileWriter, 'add' | 'addLeaf'> {
  /** Whether finished files are waiting in memory. If so, await {@link drain} soon. */
  readonly mustDrain: boolean;
  drain(): Promise<void>;
}

/**
 * Lists of ids count this many times toward the size of a file. They are dense, and one event is in several of them, so
 * they would otherwise dominate the cost of a purge.
 */
const ID_LIST_WEIGHT = 8;

/** Writes and fsyncs the files of a run, except for its manifest. */
export async function writeRun(
  folder: Pick<IndexFolder, 'write'>,
  target: RunTarget,
  fill: (writer: RunWriter) => Promise<void>,
): Promise<FileEntry[]> {
  const { coverage, compresses } = target;
  if (coverage.format === 3) {
    const writer = new SplitWriter(folder, target);
    await fill(writer);
    return await writer.finish();
  }
  const files: FileEntry[] = [];
  await folder.write(target.output, async (output) => {
    const file = new FileWriter(output, { format: 2, seed: seedOf(coverage), start: HEADER_BYTES, compresses });
    await fill({
      add: file.add.bind(file),
      addLeaf: file.addLeaf.bind(file),
      mustDrain: false,
      drain: async () => undefined,
    });
    const layout = file.finish();
    output.write(encodeHeader({ ...coverage, ...layout, format: 2 }), 0);
    files.push(soleEntry(coverage, layout));
  });
  return files;
}

interface OpenFile {
  readonly name: string;
  readonly seed: number;
  readonly writer: FileWriter;
  readonly range: { -readonly [Field in keyof FileRange]: FileRange[Field] };
  weightedBytes: number;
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

  add(key: string, source: Uint8Array, row: Omit<Row, 'offset'>): void {
    const firstIndex = new ByteSource(source, row.start).varint();
    if (this.file !== undefined && this.file.weightedBytes >= this.target.fileBytes) {
      // The postings that a link key has for one record must stay together.
      const { lastKey, lastIndex } = this.file.range;
      if (key !== lastKey || firstIndex !== lastIndex) this.finishFile();
    }
    this.file ??= this.startFile(key, firstIndex);
    this.file.writer.add(key, source, row);
    noteRow(this.file, key, firstIndex, row);
  }

  addLeaf(leaf: Block): boolean {
    const { file } = this;
    if (file === undefined || !file.writer.addLeaf(leaf)) return false;
    for (let at = 0; at < leaf.rows; at++) {
      const row = leaf.row(at);
      noteRow(file, leaf.key(at), new ByteSource(leaf.bytes, row.start).varint(), row);
    }
    return true;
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

  private startFile(key: string, index: number): OpenFile {
    const { output, coverage, compresses } = this.target;
    const name = `${output}${this.files.length}.part`;
    const seed = crc32(name, seedOf(coverage));
    const write = (bytes: Uint8Array): void => this.content.append(bytes, 0, bytes.byteLength);
    const writer = new FileWriter({ write }, { format: 3, seed, start: 0, compresses });
    const range = {
      firstKey: key,
      firstIndex: index,
      lastKey: key,
      lastIndex: index,
      lastKeyEvents: 0,
      minIndex: index,
      maxIndex: index,
    };
    return { name, seed, writer, range, weightedBytes: 0 };
  }

  private finishFile(): void {
    if (this.file === undefined) return;
    const { name, seed, writer, range } = this.file;
    this.files.push({ name, seed, ...writer.finish(), ...range });
    this.file = undefined;
  }
}

function noteRow(file: OpenFile, key: string, firstIndex: number, row: Omit<Row, 'offset'>): void {
  const { range } = file;
  const isSameKey = key === range.lastKey;
  const weight = holdsCopies(key) || key.charCodeAt(0) === KEY_KINDS.idempotency ? 1 : ID_LIST_WEIGHT;
  file.weightedBytes += weight * (row.end - row.start + (isSameKey ? 0 : key.length));
  range.lastKeyEvents = row.count + (isSameKey ? range.lastKeyEvents : 0);
  range.lastKey = key;
  range.lastIndex = row.index;
  range.minIndex = Math.min(range.minIndex, firstIndex);
  range.maxIndex = Math.max(range.maxIndex, row.index);
}
