import { ByteSink } from '../../base/index.js';
import { BlockBuilder, type Row } from './block.js';
import type { IndexOutput } from './folder.js';
import { blockSeed, encodeHeader, HEADER_BYTES, type RunCoverage } from './run.js';

/** A key with more postings than fit here continues in another row. */
const ROW_BYTES = 256;
const WRITE_BYTES = 128 * 1024;

/** Writes a run bottom-up, with one block per level in memory. */
export class RunWriter {
  private readonly output: IndexOutput;
  private readonly coverage: RunCoverage;
  /** One builder per tree level, starting with the leaf. */
  private readonly levels = [new BlockBuilder()];
  private readonly unwritten = new ByteSink();
  private writtenBytes = HEADER_BYTES;
  private readonly row = { key: '', index: 0, eventsBefore: 0, count: 0, postings: new ByteSink() };

  constructor(output: IndexOutput, { incarnation, after, tail, copyEnd }: RunCoverage) {
    this.output = output;
    this.coverage = { incarnation, after, tail, copyEnd };
  }

  /** Adds encoded postings. Calls must be ordered by key and then by log index. */
  add(key: string, source: Uint8Array, { index, count, start, end }: Omit<Row, 'offset'>): void {
    const { row } = this;
    const isSameKey = key === row.key;
    if (!isSameKey || row.postings.byteLength + end - start > ROW_BYTES) {
      this.finishRow();
      row.eventsBefore = isSameKey ? row.eventsBefore + row.count : 0;
      row.key = key;
      row.count = 0;
    }
    row.index = index;
    row.count += count;
    row.postings.append(source, start, end);
  }

  finish(): void {
    this.finishRow();
    let height = 0;
    while (height < this.levels.length - 1) this.finishChild(height++);
    const rootOffset = this.finishBlock(height);
    this.write();
    this.output.write(encodeHeader({ ...this.coverage, height, rootOffset, bytes: this.writtenBytes }), 0);
  }

  private get size(): number {
    return this.writtenBytes + this.unwritten.byteLength;
  }

  private finishRow(): void {
    const { key, index, eventsBefore, count, postings } = this.row;
    if (count === 0) return;
    const leaf = this.withSpace(0);
    leaf.addRow(key, index, eventsBefore, count);
    postings.moveTo(leaf.sink);
  }

  private builder(level: number): BlockBuilder {
    this.levels[level] ??= new BlockBuilder();
    return this.levels[level];
  }

  private withSpace(level: number): BlockBuilder {
    if (this.builder(level).isFull) this.finishChild(level);
    return this.builder(level);
  }

  private finishChild(level: number): void {
    const { lastKey, lastIndex } = this.builder(level);
    const offset = this.finishBlock(level);
    const length = this.size - offset;
    this.withSpace(level + 1).addRow(lastKey, lastIndex, offset, length);
    if (this.unwritten.byteLength >= WRITE_BYTES) this.write();
  }

  /** Returns the block's offset. */
  private finishBlock(level: number): number {
    const offset = this.size;
    this.builder(level).finish(this.unwritten, blockSeed(this.coverage, offset));
    return offset;
  }

  private write(): void {
    this.output.write(this.unwritten.bytes, this.writtenBytes);
    this.writtenBytes = this.size;
    this.unwritten.clear();
  }
}
