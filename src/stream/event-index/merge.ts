import type { TimeSlices } from '../../async/index.js';
import { present } from '../../base/index.js';
import { UNSLICED } from '../ports.js';
import type { Block } from './block.js';
import type { IndexFolder, MergeJob } from './folder.js';
import { Run } from './run.js';
import { RunWriter } from './run-writer.js';

const INPUTS_MIN = 4;
const INPUTS_MAX = 16;
/** A run is merged with the newer runs when they are this many times its size, which keeps the count logarithmic. */
const SIZE_RATIO = 2.5;

/** Chooses the consecutive runs to merge next, if any. `fits` reports whether the disk has space for the output. */
export function runsToMerge(all: readonly Run[], removedThrough: number, fits: (bytes: number) => boolean): Run[] {
  const runs = all.filter(({ tail }) => tail.index > removedThrough);
  let newerBytes = bytesOf(runs);
  for (const [at, run] of runs.slice(0, 1 - INPUTS_MIN).entries()) {
    newerBytes -= run.header.bytes;
    const inputs = runs.slice(at, at + INPUTS_MAX);
    if (newerBytes >= SIZE_RATIO * run.header.bytes && fits(bytesOf(inputs))) return inputs;
  }
  // Rewriting a run that has mostly expired frees the space of its expired keys.
  return runs
    .slice(0, 1)
    .filter(({ after, tail, header }) => removedThrough > (after + tail.index) / 2 && fits(header.bytes));
}

export function bytesOf(runs: readonly Run[]): number {
  return runs.reduce((sum, { header }) => sum + header.bytes, 0);
}

interface Input {
  readonly leaves: AsyncIterator<Block, void>;
  leaf: Block;
  at: number;
  key: string;
}

/** Merges several runs into one, dropping the rows that retention has removed. */
export async function mergeRuns(
  folder: Pick<IndexFolder, 'read' | 'write'>,
  job: MergeJob,
  turns: TimeSlices = UNSLICED,
): Promise<void> {
  const runs = await Promise.all(job.inputs.map((name) => Run.open(folder, name)));
  const after = Math.max(present(runs[0], 'no runs to merge').after, job.removedThrough);
  const inputs: Input[] = [];
  for (const run of runs) inputs.push(...(await nextLeaf(run.leaves())));
  await folder.write(job.output, async (output) => {
    const writer = new RunWriter(output, { ...present(runs.at(-1), 'no runs to merge').header, after });
    while (inputs.length > 0) {
      const exhausted = copyRows(inputs, writer, after);
      inputs.splice(inputs.indexOf(exhausted), 1, ...(await nextLeaf(exhausted.leaves)));
      if (turns.isDue) await turns.next();
    }
    writer.finish();
  });
}

async function nextLeaf(leaves: Input['leaves']): Promise<[Input] | []> {
  const { done, value: leaf } = await leaves.next();
  return done === true ? [] : [{ leaves, leaf, at: 0, key: leaf.key(0) }];
}

/** Copies rows in order until an input reaches the end of its leaf, and returns that input. */
function copyRows(inputs: readonly Input[], writer: RunWriter, after: number): Input {
  for (;;) {
    // For equal keys the older run wins, which keeps postings in log order.
    const input = inputs.reduce((least, other) => (other.key < least.key ? other : least));
    const row = input.leaf.row(input.at);
    if (row.index > after) writer.add(input.key, input.leaf.bytes, row);
    if (++input.at === input.leaf.rows) return input;
    input.key = input.leaf.key(input.at);
  }
}
