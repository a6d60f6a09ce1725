import type { TimeSlices } from '../../../async/index.ts';
import { present } from '../../../base/index.ts';
import { UNSLICED } from '../../base/ports.ts';
import { type Posting, readPosting } from '../keys/posting.ts';
import type { Block } from './block.ts';
import { compareEntries } from './entries.ts';
import type { FileEntry, IndexFolder, MergeJob } from './folder.ts';
import { KeyedPostings } from './keyed-postings.ts';
import { purged } from './purge.ts';
import { chunksOf, RunFile, type RunSource } from './run-file.ts';
import { type RunWriter, writeRun } from './run-writer.ts';
import { copyUnderTags } from './tag-copies.ts';

/** The leaves from one read. */
type Chunk = Iterator<Block, void>;

interface Input {
  /** The position of the run among the inputs. */
  readonly rank: number;
  readonly chunks: AsyncIterator<Chunk, void>;
  readonly chunk: Chunk;
  leaf: Block;
  at: number;
  /** The row at `at`. */
  readonly row: KeyedPostings;
}

/** Merges the files of runs, without the postings that retention or the job's purge has removed. */
export function mergeRuns(
  folder: RunSource & Pick<IndexFolder, 'write'>,
  job: MergeJob,
  slices: TimeSlices = UNSLICED,
): Promise<FileEntry[]> {
  return writeRun(folder, job, (writer) => {
    if (job.namespaceFiles !== undefined) return copyUnderTags(folder, writer, job, slices);
    return job.purge === undefined
      ? mergeLeaves(folder, writer, job, slices)
      : purgeLeaves(new RunFile(folder, present(job.inputs[0]?.[0], 'no file to purge')), writer, job, slices);
  });
}

async function mergeLeaves(folder: RunSource, writer: RunWriter, job: MergeJob, slices: TimeSlices): Promise<void> {
  const inputs: Input[] = [];
  for (const [rank, files] of job.inputs.entries())
    enqueue(inputs, await nextChunk({ rank, chunks: chunksOf(folder, files) }));
  for (let input = inputs.pop(); input !== undefined; input = inputs.pop()) {
    const { row, leaf } = input;
    if (row.firstIndex <= job.removedThrough) copyPostings(leaf, input.at, writer, job);
    else writer.add(row);
    if (++input.at < leaf.rows) {
      row.atRow(leaf, input.at);
      enqueue(inputs, input);
      continue;
    }
    enqueue(inputs, enterNextLeaf(input) ? input : await nextChunk(input));
    if (writer.mustDrain) await writer.drain();
    if (slices.isDue) await slices.next();
  }
}

/** Keeps the input with the next row last. */
function enqueue(inputs: Input[], input: Input | undefined): void {
  if (input === undefined) return;
  let low = 0;
  // The first probe is the last input, because a run often has several rows in a row.
  for (let high = inputs.length, probe = high - 1; low < high; probe = (low + high) >>> 1) {
    if (precedes(input, inputs[probe] as Input)) low = probe + 1;
    else high = probe;
  }
  for (let at = inputs.length; at > low; at--) inputs[at] = inputs[at - 1] as Input;
  inputs[low] = input;
}

/** For equal keys the older run wins, which keeps postings in log order. */
function precedes({ row, rank }: Input, other: Input): boolean {
  return (compareEntries(row.keys, row.entry, other.row.keys, other.row.entry) || rank - other.rank) < 0;
}

/**
 * Copies a file without the purged data. Re-encodes only the leaves that change and the leaf before each of them,
 * because a leaf stores the first key of the next leaf.
 */
async function purgeLeaves(file: RunFile, writer: RunWriter, job: MergeJob, slices: TimeSlices): Promise<void> {
  const copy = (leaf: Block, isIntact: boolean): void => {
    if (isIntact && writer.addLeaf(leaf)) return;
    for (let at = 0; at < leaf.rows; at++) copyPostings(leaf, at, writer, job);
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
    const key = leaf.key(at);
    const row = leaf.row(at);
    for (let { start } = row; start < row.end;) {
      const posting = readPosting(key, leaf.bytes, start);
      if (restOf(posting, job) !== undefined) return false;
      start = posting.end;
    }
  }
  return true;
}

async function nextChunk({ rank, chunks }: Pick<Input, 'rank' | 'chunks'>): Promise<Input | undefined> {
  const chunk = (await chunks.next()).value;
  const leaf = chunk?.next().value;
  return chunk && leaf ? { rank, chunks, chunk, leaf, at: 0, row: new KeyedPostings().atRow(leaf, 0) } : undefined;
}

/** Returns false at the end of the input's chunk. */
function enterNextLeaf(input: Input): boolean {
  const { done, value: leaf } = input.chunk.next();
  if (done === true) return false;
  input.leaf = leaf;
  input.at = 0;
  input.row.atRow(leaf, 0);
  return true;
}

function copyPostings(leaf: Block, at: number, writer: RunWriter, job: MergeJob): void {
  const key = leaf.key(at);
  const postings = new KeyedPostings().atRow(leaf, at);
  for (let { start, end } = postings; start < end;) {
    const posting = readPosting(key, leaf.bytes, start);
    const rest = restOf(posting, job);
    if (rest === undefined) writer.add(postings.atPosting(leaf.bytes, start));
    else if (rest.byteLength > 0) writer.add(postings.atPosting(Buffer.from(rest), 0));
    start = posting.end;
  }
}

/** Returns what remains of a posting after retention and the purge, or undefined if it is unchanged. */
function restOf(posting: Posting, { removedThrough, purge }: MergeJob): Uint8Array | undefined {
  return posting.index <= removedThrough ? NOTHING : purge && purged(posting, purge);
}

const NOTHING = new Uint8Array(0);
