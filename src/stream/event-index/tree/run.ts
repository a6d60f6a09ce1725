import { asciiText, ByteSink } from '../../../base/index.ts';
import type { LogTail } from '../../../codecs/index.ts';
import type { Coverage, IndexPart, KeyCursor } from '../keys/posting.ts';
import { Shapes } from '../keys/shapes.ts';
import { appendChecksum, verified } from './block.ts';
import { type FileEntry, IndexFault, type RunCoverage } from './folder.ts';
import { RunCursor } from './run-cursor.ts';
import { type BlockCache, RunFile, type RunSource } from './run-file.ts';
import { SplitCursor } from './split-cursor.ts';

/*
 * The file that names a run is its manifest: a header, a JSON array with the `ENTRY_FIELDS` of each of the run's files,
 * and a CRC-32.
 */

export interface RunHeader extends RunCoverage {
  /** Whether the run is part of an unfinished rebuild, and so is not queried. */
  readonly isStaged?: boolean;
  /** Whether compression was skipped to save time. */
  readonly awaitsCompression?: boolean;
}

interface StoredHeader extends RunHeader {
  readonly format: number;
  readonly listBytes: number;
}

const FORMAT = 3;

/** The header is JSON, padded with spaces and followed by its CRC-32. */
const HEADER_BYTES = 512;

const ENTRY_FIELDS = [
  ...['name', 'seed', 'height', 'rootOffset', 'bytes', 'plainBytes', 'hasUnlistedTags', 'hasLinks'],
  ...['firstKey', 'firstIndex', 'lastKey', 'lastIndex', 'lastKeyEvents', 'minIndex', 'maxIndex'],
] as readonly (keyof FileEntry)[];

export function runName({ after, tail, purgedThrough, isStaged }: RunHeader): string {
  return `${after}-${tail.index}-${purgedThrough}.${isStaged ? 'staged' : 'manifest'}`;
}

export function isRunName(name: string): boolean {
  return /\.(manifest|staged)$/.test(name);
}

/** Orders runs by their start. Among those with the same start, the one that has replaced the others comes first. */
export function compareRuns(left: RunCoverage, right: RunCoverage): number {
  const byRange = left.after - right.after || right.tail.index - left.tail.index;
  return byRange || right.purgedThrough - left.purgedThrough;
}

/** Copies only these fields, so that the result can be stored or sent to a thread. */
export function coverageOf(run: RunCoverage): RunCoverage {
  const { incarnation, after, tail, firstCounter, purgedThrough, omitsTagNames, awaitsCopies } = run;
  const flags = { ...(omitsTagNames && { omitsTagNames }), ...(awaitsCopies && { awaitsCopies }) };
  return { incarnation, after, tail, firstCounter, purgedThrough, ...flags };
}

export function encodeManifest(header: RunHeader, files: readonly FileEntry[]): Uint8Array {
  const rows = files.map((file) => ENTRY_FIELDS.map((field) => file[field]));
  const list = withChecksum(JSON.stringify(rows), seedOf(header));
  const stored: StoredHeader = { format: FORMAT, ...header, listBytes: list.byteLength };
  return Buffer.concat([withChecksum(JSON.stringify(stored).padEnd(HEADER_BYTES - 4), 0), list]);
}

function decodeEntry(row: readonly unknown[]): FileEntry {
  return Object.fromEntries(ENTRY_FIELDS.map((field, at) => [field, row[at]])) as unknown as FileEntry;
}

function withChecksum(text: string, seed: number): Uint8Array {
  const sink = new ByteSink(text.length + 4);
  sink.latin1(text);
  appendChecksum(sink, 0, seed);
  return sink.bytes;
}

/** Ties checksums to a run, so that a file of another log or from before a purge is detected. */
export function seedOf({ after, tail, purgedThrough }: Coverage): number {
  return (tail.checksum ^ Math.imul(after, 0x9e3779b1) ^ Math.imul(purgedThrough, 0x85ebca6b)) >>> 0;
}

/** The sorted postings of a range of the log. A purge or a repair creates a new run, which shares unchanged files. */
export class Run implements IndexPart, RunHeader {
  readonly name: string;
  readonly incarnation: string;
  readonly after: number;
  readonly tail: LogTail;
  readonly firstCounter: number;
  /**
   * The log index of the last erasure that this run is free of. It exceeds the value in the header if a later purge
   * found nothing to remove.
   */
  purgedThrough: number;
  readonly isStaged: boolean;
  readonly awaitsCompression: boolean;
  readonly omitsTagNames: boolean;
  readonly awaitsCopies: boolean;
  readonly files: readonly RunFile[];
  readonly bytes: number;
  readonly plainBytes: number;
  readonly hasUnlistedTags: boolean;
  readonly hasLinks: boolean;
  /** The files that await their rebuild. Their intact blocks remain readable. */
  readonly corrupt = new Set<RunFile>();
  private knownShapes: Shapes | undefined;

  constructor(header: RunHeader, files: readonly RunFile[]) {
    this.name = runName(header);
    this.incarnation = header.incarnation;
    this.after = header.after;
    this.tail = header.tail;
    this.firstCounter = header.firstCounter;
    this.purgedThrough = header.purgedThrough;
    this.isStaged = header.isStaged === true;
    this.awaitsCompression = header.awaitsCompression === true;
    this.omitsTagNames = header.omitsTagNames === true;
    this.awaitsCopies = header.awaitsCopies === true;
    this.files = files;
    this.bytes = files.reduce((sum, { entry }) => sum + entry.bytes, 0);
    this.plainBytes = files.reduce((sum, { entry }) => sum + entry.plainBytes, 0);
    this.hasUnlistedTags = files.some(({ entry }) => entry.hasUnlistedTags);
    this.hasLinks = files.some(({ entry }) => entry.hasLinks);
  }

  /** Reads only the named file. */
  static async open(folder: RunSource, name: string, cache?: BlockCache): Promise<Run> {
    const header = JSON.parse(asciiText(verified(await folder.read(name, 0, HEADER_BYTES), 0, name))) as StoredHeader;
    const { format } = header;
    if (format !== FORMAT) throw new IndexFault('corrupt', `${name} has the unknown format ${format}`);
    if (name !== runName(header)) throw new IndexFault('corrupt', `${name} has the content of ${runName(header)}`);
    const list = verified(await folder.read(name, HEADER_BYTES, header.listBytes), seedOf(header), name);
    const rows = JSON.parse(list.toString('latin1')) as unknown[][];
    const files = rows.map((row) => new RunFile(folder, decodeEntry(row), cache));
    return new Run(header, files);
  }

  shapes(): Shapes | Promise<Shapes> {
    return this.knownShapes ?? this.readShapes();
  }

  private async readShapes(): Promise<Shapes> {
    this.knownShapes = await Shapes.read(this.cursor(), this);
    return this.knownShapes;
  }

  cursor(): KeyCursor {
    const { files } = this;
    return files.length === 1 && files[0] !== undefined ? new RunCursor(files[0]) : new SplitCursor(files);
  }

  /** Checks the checksum of every block. */
  async verify(): Promise<void> {
    for (const file of this.files) await file.verify();
  }
}
