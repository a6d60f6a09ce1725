import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { LIMITS, messageOf } from '../../base/index.ts';
import { unlessCode } from '../../platform/index.ts';
import { IndexFault, type IndexReader } from '../../stream/event-index/index.ts';
import { type Pace, systemCodeOf } from '../disk/index.ts';

/** The number of buffered chunks: one for each B-tree level of a run. */
const CHUNKS = 5;

interface Chunk {
  readonly name: string;
  readonly position: number;
  readonly content: Uint8Array;
}

/** Reads an index directory for a single verification pass. Opens files by name, so it also detects a replaced file. */
export class UncachedIndexReader implements IndexReader {
  private readonly directory: string;
  private readonly pace: Pace;
  /** The read-ahead buffers, newest first. */
  private chunks: Chunk[] = [];

  constructor(directory: string, pace: Pace = async () => undefined) {
    this.directory = directory;
    this.pace = pace;
  }

  async list(): Promise<string[]> {
    return (await unlessCode(readdir(this.directory), ['ENOENT', 'ENOTDIR'])) ?? [];
  }

  async read(name: string, position: number, bytes: number): Promise<Uint8Array> {
    const covers = (chunk: Chunk): boolean =>
      chunk.name === name && chunk.position <= position && position + bytes <= chunk.position + chunk.content.length;
    const chunk = this.chunks.find(covers) ?? (await this.load(name, position, bytes));
    if (!covers(chunk)) throw new IndexFault('corrupt', `${join(this.directory, name)} is truncated`, { file: name });
    return chunk.content.subarray(position - chunk.position, position - chunk.position + bytes);
  }

  private async load(name: string, wanted: number, bytes: number): Promise<Chunk> {
    const path = join(this.directory, name);
    // Align the read, because child blocks precede the rows that point to them.
    const position = wanted - (wanted % LIMITS.scrubReadBytes);
    const buffer = Buffer.allocUnsafeSlow(Math.max(LIMITS.scrubReadBytes, wanted + bytes - position));
    let content: Uint8Array;
    try {
      const file = await open(path, 'r');
      const { bytesRead } = await file.read(buffer, 0, buffer.length, position).finally(() => file.close());
      content = buffer.subarray(0, bytesRead);
    } catch (cause) {
      if (!['ENOENT', 'EIO', 'EISDIR'].includes(systemCodeOf(cause) ?? '')) throw cause;
      throw new IndexFault('corrupt', `cannot read ${path}: ${messageOf(cause)}`, { cause, file: name });
    }
    const chunk = { name, position, content };
    this.chunks = [chunk, ...this.chunks.slice(0, CHUNKS - 1)];
    await this.pace(content.length);
    return chunk;
  }
}
