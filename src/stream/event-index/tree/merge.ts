import type { TimeSlices } from '../../../async/index.js';
import { present } from '../../../base/index.js';
import { UNSLICED } from '../../ports.js';
import { type Posting, readPosting } from '../keys/posting.js';
import type { Block, Row } from './block.js';
import type { FileEntry, IndexFolder, MergeJob } from './folder.js';
import { purged } from './purge.js';
import { RunFile, type RunSource } from './run-file.js';
import { type RunWriter, writeRun } from './run-writer.js';

/** The leaves from one read. */
interface Chunk {
  readonly leaves: Iterator<Block, void>;
  readonly mayHaveExpired: boolean;
}

interface Input {
  /** The position of the run among the inputs. */
  readonly rank: number;
  readonly chunks: AsyncIterator<Chunk, void>;
  readonly chunk: Chunk;
  leaf: Block;
  at: number;
  key: string;
}

/** Merges the files of runs, without the postings that retention or the job's purge has removed. */
export function mergeRuns(
  folder: RunSource & Pick<IndexFolder, 'write'>,
  job: MergeJob,
  slices: TimeSlices = UNSLICED,
): Promise<FileEntry[]> {
  return writeRun(folder, job, (writer) =>
    job.purge === undefined
      ? mergeLeaves(folder, writer, job, slices)
      : purgeLeaves(new RunFile(folder, present(job.inputs[0]?.[0], 'no file to purge')), writer, job, slices),
  );
}

async function mergeLeaves(folder: RunSource, writer: RunWriter, job: MergeJob, slices: TimeSlices): Promise<void> {
  const inputs: Input[] = [];
  for (const [rank, files] of job.inputs.entries())
    enqueue(inputs, await nextChunk({ rank, chunks: chunksOf(folder, files, job) }));
  for (let input = inputs.pop(); input !== undefined; input = inputs.pop()) {
    const { key, leaf } = input;
    if (input.chunk.mayHaveExpired) copyPostings(key, leaf, leaf.row(input.at), writer, job);
    else writer.add(key, leaf.bytes, leaf.row(input.at));
    if (++input.at < leaf.rows) {
      input.key = leaf.key(input.at);
      enqueue(inputs, input);
      continue;
    }
    enqueue(inputs, enterNextLeaf(input) ? input : await nextChunk(input));
    if (writer.mustDrain) await writer.drain();
    if (slices.isDue) await slices.next();
  }
}

/** Keeps the input with the next row last. For equal keys the older run wins, which keeps postings in log order. */
function enqueue(inputs: Input[], input: Input | undefined): void {
  if (input === undefined) return;
  let at = inputs.length;
  for (; at > 0; at--) {
    const other = inputs[at - 1] as Input;
    if (other.rank < input.rank ? input.key < other.key : input.key <= other.key) break;
    inputs[at] = other;
  }
  inputs[at] = input;
}

async function* chunksOf(folder: RunSource, files: readonly FileEntry[], job: MergeJob): AsyncGenerator<Chunk, void> {
  for (const entry of files) {
    const file = new RunFile(folder, entry);
    const mayHaveExpired = entry.minIndex <= job.removedThrough;
    for await (const chunk of file.leafChunks()) {
      yield { leaves: file.leavesIn(chunk), mayHaveExpired };
      file.freeChunks();
    }
  }
}

/**
 * Copies a file without the purged data. Re-encodes only the leaves that change and the leaf before each of them,
 * because a leaf stores the first key of the next leaf.
 */
async function purgeLeaves(file: RunFile, writer: RunWriter, job: MergeJob, slices: TimeSlices): Promise<void> {
  const copy = (leaf: Block, isIntact: boolean): void => {
    if (isIntact && writer.addLeaf(leaf)) return;
    for (let at = 0; at < leaf.rows; at++) copyPostings(leaf.key(at), leaf, leaf.row(at), writer, job);
  };
  let previous: { readonly leaf: Block; readonly isKept: boolean } | undefined;
  for await (const leaf of file.leaves()) {
    const isKept = keepsAll(leaf, job);
    if (previous !== undefined) copy(previous.leaf, previous.isKept && isKept);
    previous = { leaf, isKept };
    if (slices.isDue) await slices.next();
  }
  if (previous !== undefined) copy(previous.leaf, previous.isKept);
  file.freeChunks();
}

function keepsAll(leaf: Block, job: MergeJob): boolean {
  for (let at = 0; at < leaf.rows; at++) {
    const [key, row] = [leaf.key(at), leaf.row(at)];
    for (let { start } = row; start < row.end; ) {
      const posting = readPosting(key, leaf.bytes, start);
      if (restOf(posting, job) !== undefined) return false;
      start = posting.end;
    }
  }
  return true;
}

async function nextChunk({ rank, chunks }: Pick<Input, 'rank' | 'chunks'>): Promise<Input | undefined> {
  const chunk = (await chunks.next()).value;
  const leaf = chunk?.leaves.next().value;
  return chunk && leaf ? { rank, chunks, chunk, leaf, at: 0, key: leaf.key(0) } : undefined;
}

/** Returns false at the end of the input's chunk. */
function enterNextLeaf(input: Input): boolean {
  const { done, value: leaf } = input.chunk.leaves.next();
  if (done === true) return false;
  input.leaf = leaf;
  input.at = 0;
  input.key = leaf.key(0);
  return true;
}

function copyPostings(key: string, leaf: Block, row: Row, writer: RunWriter, job: MergeJob): void {
  for (let start = row.start; start < row.end; ) {
    const posting = readPosting(key, leaf.bytes, start);
    const { index, count, end } = posting;
    const rest = restOf(posting, job);
    if (rest === undefined) writer.add(key, leaf.bytes, { index, count, start, end });
    else if (rest.byteLength > 0) {
      const bytes = Buffer.from(rest);
      writer.add(key, bytes, { index, count: readPosting(key, bytes, 0).count, start: 0, end: bytes.byteLength });
    }
    start = end;
  }
}

/** Returns what remains of a posting after retention and the purge, or undefined if it is unchanged. */
function restOf(posting: Posting, { removedThrough, purge }: MergeJob): Uint8Array | undefined {
  return posting.index <= removedThrough ? NOTHING : purge && purged(posting, purge);
}

const NOTHING = new Uint8Array(0);
