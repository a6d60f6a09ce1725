import type { TimeSlices } from '../../async/index.js';
import { present } from '../../base/index.js';
import { UNSLICED } from '../ports.js';
import type { Block, Row } from './block.js';
import type { IndexFolder, MergeJob } from './folder.js';
import { readPosting } from './posting.js';
import { purged } from './purge.js';
import { Run } from './run.js';
import { RunWriter } from './run-writer.js';

interface Input {
  readonly run: Run;
  readonly leaves: AsyncIterator<Block, void>;
  leaf: Block;
  at: number;
  key: string;
}

/** Merges runs into one compressed run, without the postings that retention or the job's purge has removed. */
export async function mergeRuns(
  folder: Pick<IndexFolder, 'read' | 'write'>,
  job: MergeJob,
  turns: TimeSlices = UNSLICED,
): Promise<void> {
  const runs = await Promise.all(job.inputs.map((name) => Run.open(folder, name)));
  const { incarnation, after, firstCounter } = present(runs[0], 'no runs to merge').header;
  const { tail } = present(runs.at(-1), 'no runs to merge');
  const { purgedThrough } = job;
  const coverage = { incarnation, after: Math.max(after, job.removedThrough), tail, firstCounter, purgedThrough };
  const inputs: Input[] = [];
  for (const run of runs) inputs.push(...(await nextLeaf({ run, leaves: run.leaves() })));
  await folder.write(job.output, async (output) => {
    const writer = new RunWriter(output, coverage, true);
    while (inputs.length > 0) {
      const exhausted = copyRows(inputs, writer, job);
      inputs.splice(inputs.indexOf(exhausted), 1, ...(await nextLeaf(exhausted)));
      if (turns.isDue) await turns.next();
    }
    writer.finish();
  });
}

async function nextLeaf({ run, leaves }: Pick<Input, 'run' | 'leaves'>): Promise<[Input] | []> {
  const { done, value: leaf } = await leaves.next();
  return done === true ? [] : [{ run, leaves, leaf, at: 0, key: leaf.key(0) }];
}

/** Copies rows in order until an input reaches the end of its leaf, and returns that input. */
function copyRows(inputs: readonly Input[], writer: RunWriter, job: MergeJob): Input {
  for (;;) {
    // For equal keys the older run wins, which keeps postings in log order.
    const input = inputs.reduce((least, other) => (other.key < least.key ? other : least));
    const row = input.leaf.row(input.at);
    if (job.purge === undefined && input.run.after >= job.removedThrough) writer.add(input.key, input.leaf.bytes, row);
    else copyPostings(input, row, writer, job);
    if (++input.at === input.leaf.rows) return input;
    input.key = input.leaf.key(input.at);
  }
}

function copyPostings({ key, leaf }: Input, row: Row, writer: RunWriter, { removedThrough, purge }: MergeJob): void {
  for (let start = row.start; start < row.end; ) {
    const posting = readPosting(key, leaf.bytes, start);
    const { index, count, end } = posting;
    const rest = index <= removedThrough ? NOTHING : purge && purged(posting, purge);
    if (rest === undefined) writer.add(key, leaf.bytes, { index, count, start, end });
    else if (rest.byteLength > 0) {
      const bytes = Buffer.from(rest);
      writer.add(key, bytes, { index, count: readPosting(key, bytes, 0).count, start: 0, end: bytes.byteLength });
    }
    start = end;
  }
}

const NOTHING = new Uint8Array(0);
