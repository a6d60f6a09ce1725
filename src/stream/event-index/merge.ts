import type { TimeSlices } from '../../async/index.js';
import { present } from '../../base/index.js';
import { UNSLICED } from '../ports.js';
import type { Block, Row } from './block.js';
import type { IndexFolder, MergeJob } from './folder.js';
import { isLinkKey } from './keys.js';
import { type Posting, readPosting } from './posting.js';
import { purged } from './purge.js';
import { Run, type RunSource, type StoredLeaf } from './run.js';
import { RunWriter } from './run-writer.js';

interface Input {
  readonly run: Run;
  readonly chunks: AsyncIterator<StoredLeaf[], void>;
  /** The remaining leaves of the current chunk. */
  readonly leaves: Iterator<Block, void>;
  leaf: Block;
  at: number;
  key: string;
}

/** Merges runs into one compressed run, without the postings that retention or the job's purge has removed. */
export async function mergeRuns(
  folder: RunSource & Pick<IndexFolder, 'write'>,
  job: MergeJob,
  slices: TimeSlices = UNSLICED,
): Promise<void> {
  const runs = await Promise.all(job.inputs.map((name) => Run.open(folder, name)));
  const oldest = present(runs[0], 'no runs to merge');
  const { format, incarnation, after, firstCounter } = oldest.header;
  const { tail } = present(runs.at(-1), 'no runs to merge');
  const { purgedThrough } = job;
  const coverage = {
    format,
    incarnation,
    after: Math.max(after, job.removedThrough),
    tail,
    firstCounter,
    purgedThrough,
  };
  await folder.write(job.output, async (output) => {
    const writer = new RunWriter(output, coverage, true);
    if (job.purge === undefined) await mergeLeaves(runs, writer, job, slices);
    else await purgeLeaves(oldest, writer, job, slices);
    writer.finish();
  });
}

async function mergeLeaves(runs: readonly Run[], writer: RunWriter, job: MergeJob, slices: TimeSlices): Promise<void> {
  const inputs: Input[] = [];
  for (const run of runs) inputs.push(...(await nextChunk({ run, chunks: run.leafChunks() })));
  while (inputs.length > 0) {
    const exhausted = copyRows(inputs, writer, job);
    if (!enterNextLeaf(exhausted)) inputs.splice(inputs.indexOf(exhausted), 1, ...(await nextChunk(exhausted)));
    if (slices.isDue) await slices.next();
  }
}

/**
 * Copies a run without the purged data. Re-encodes only the leaves that change and the leaf before each of them,
 * because a leaf stores the first key of the next leaf.
 */
async function purgeLeaves(run: Run, writer: RunWriter, job: MergeJob, slices: TimeSlices): Promise<void> {
  const copy = (leaf: Block, isIntact: boolean): void => {
    if (isIntact && writer.addLeaf(leaf)) return;
    for (let at = 0; at < leaf.rows; at++) copyPostings(leaf.key(at), leaf, leaf.row(at), writer, job);
  };
  let previous: { readonly leaf: Block; readonly isKept: boolean } | undefined;
  for await (const leaf of run.leaves()) {
    const isKept = keepsAll(leaf, job);
    if (previous !== undefined) copy(previous.leaf, previous.isKept && isKept);
    previous = { leaf, isKept };
    if (slices.isDue) await slices.next();
  }
  if (previous !== undefined) copy(previous.leaf, previous.isKept);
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

async function nextChunk({ run, chunks }: Pick<Input, 'run' | 'chunks'>): Promise<[Input] | []> {
  const leaves = run.leavesIn((await chunks.next()).value ?? []);
  const { done, value: leaf } = leaves.next();
  return done === true ? [] : [{ run, chunks, leaves, leaf, at: 0, key: leaf.key(0) }];
}

/** Returns false at the end of the input's chunk. */
function enterNextLeaf(input: Input): boolean {
  const { done, value: leaf } = input.leaves.next();
  if (done === true) return false;
  input.leaf = leaf;
  input.at = 0;
  input.key = leaf.key(0);
  return true;
}

/** Copies rows in order until an input reaches the end of its leaf, and returns that input. */
function copyRows(inputs: readonly Input[], writer: RunWriter, job: MergeJob): Input {
  for (;;) {
    // For equal keys the older run wins, which keeps postings in log order.
    const input = inputs.reduce((least, other) => (other.key < least.key ? other : least));
    const row = input.leaf.row(input.at);
    if ((isLinkKey(input.key) ? 0 : input.run.after) >= job.removedThrough)
      writer.add(input.key, input.leaf.bytes, row);
    else copyPostings(input.key, input.leaf, row, writer, job);
    if (++input.at === input.leaf.rows) return input;
    input.key = input.leaf.key(input.at);
  }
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
