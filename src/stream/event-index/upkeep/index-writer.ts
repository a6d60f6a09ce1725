import { runSliced } from '../../../async/index.ts';
import { FlotillaError, LIMITS, type LogIndex, logIndex, type Work } from '../../../base/index.ts';
import { isSamePosition, type LogRecord, type LogTail } from '../../../codecs/index.ts';
import { type GroupLog, systemClock } from '../../../raft-group/index.ts';
import { type Ancestry, StreamMachine } from '../../../state-machines/stream/index.ts';
import { type LinkedEvents, readLinked } from '../keys/link-keys.ts';
import { IndexBudget, tableBytesOf } from '../tree/budget.ts';
import { IndexFault, type IndexFolder } from '../tree/folder.ts';
import { IndexTree } from '../tree/index-tree.ts';
import { plainBytesOf } from '../tree/merge-policy.ts';
import type { Run } from '../tree/run.ts';

/** Larger tables than a node's let ten million commands fit into `WAITING_RUNS` runs that were merged only once. */
const TABLE_SCALE = 2;
/** This many large runs are not merged again, and this many small ones make the writer wait for their merge. */
const WAITING_RUNS = 32;

export interface UnservedLog extends Pick<GroupLog, 'read' | 'indexOfCounter' | 'recovered'> {
  readonly indexFolder: IndexFolder;
  readonly purge?: { readonly through: number } | undefined;
}

/**
 * Indexes a log that no node serves yet, as part of a restore or a repair. If the index cannot be written or a
 * record cannot be decoded, it stops without an error, because the log matters more. The node builds the rest.
 */
export class IndexWriter {
  private readonly log: UnservedLog;
  private readonly begin: LogTail;
  private readonly budget = new IndexBudget(systemClock);
  private readonly closing = new AbortController();
  private tree: IndexTree | undefined;
  /** Neither promise rejects. */
  private flushing: Promise<void> | undefined;
  private merging: Promise<void> | undefined;
  private failure: unknown;

  constructor(log: UnservedLog, begin: LogTail) {
    this.log = log;
    this.begin = begin;
  }

  /** Adds the next records. `stored` resolves once the log has them, because a link record reads its events there. */
  add(records: readonly LogRecord[], stored?: Promise<unknown>): Promise<void> {
    return this.attempt(async (tree) => {
      for (let at = 0; at < records.length;) {
        const first = records[at];
        let linked: LinkedEvents[] | undefined;
        if (first?.kind === 'tag-links') {
          await stored;
          linked = await this.linkedBy(first);
        }
        at = await runSliced(this.budget.slices, this.adding(tree, records, at, linked));
        if (this.isFull(tree)) await this.startFlush(tree, true);
      }
    });
  }

  /** Adds the stored records that the index lacks, and reports each step. */
  addStored(last: LogIndex, onProgress?: (index: number) => void): Promise<void> {
    return this.attempt(async (tree) => {
      while (tree.tail.index < last && this.failure === undefined) {
        await this.add(await this.log.read(logIndex(tree.tail.index + 1), last, LIMITS.readChunkBytes));
        onProgress?.(tree.tail.index);
      }
    });
  }

  /** Stores the last records, unless they are so few that a node indexes them at once. Call {@link close} next. */
  finish(): Promise<void> {
    return this.attempt(async (tree) => {
      if (tree.active.logBytes >= LIMITS.indexSmallBytes) await this.startFlush(tree, tree.parts.length > 1);
      await this.flushing;
      // A node with too many runs would delay its first writes.
      if (tree.runs.length >= LIMITS.indexRuns) await this.merging;
    });
  }

  /** Records that the finished index holds no erased data. Returns false if the index cannot be written. */
  async markPurged(through: LogIndex): Promise<boolean> {
    const { begin, budget } = this;
    this.closing.abort();
    await this.merging;
    const rewrite = { removedThrough: begin.index, queue: budget.rewrites, signal: new AbortController().signal };
    await this.attempt((tree) => tree.purge({ through, counters: [] }, rewrite, { begin }));
    return this.failure === undefined;
  }

  /** Abandons a running merge, which the node can repeat while it serves. */
  async close(): Promise<void> {
    this.closing.abort();
    await this.flushing;
    await this.merging;
    this.tree?.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  private async attempt(step: (tree: IndexTree) => Promise<void>): Promise<void> {
    try {
      if (this.failure !== undefined) throw this.failure;
      this.tree ??= await this.load();
      await this.tree.removeLeftovers();
      await step(this.tree);
      if (this.failure !== undefined) throw this.failure;
    } catch (error) {
      this.failure = error;
      if (!(error instanceof IndexFault || error instanceof FlotillaError)) throw error;
    }
  }

  private load(): Promise<IndexTree> {
    const { log, budget, begin } = this;
    const { incarnation, tail: last, state } = log.recovered;
    const purgedThrough = log.purge?.through ?? 0;
    const contains = async (tail: LogTail): Promise<boolean> =>
      tail.index <= last.index && isSamePosition(tail, (await log.read(tail.index, tail.index, 1))[0]);
    let ancestry: Ancestry | undefined;
    const descendsFrom = (other: string): boolean => {
      ancestry ??= StreamMachine.decode(state).ancestry;
      return ancestry.descendsFrom(other);
    };
    return IndexTree.load(
      { folder: log.indexFolder, budget, incarnation, logPurgedThrough: () => purgedThrough },
      { begin, contains, descendsFrom, purgedThrough },
    );
  }

  private linkedBy(link: LogRecord): Promise<LinkedEvents[]> {
    const { log, begin, budget } = this;
    const read = log.read.bind(log);
    const indexOfCounter = log.indexOfCounter.bind(log);
    return readLinked({ begin, commitIndex: link.index, read, indexOfCounter }, link, budget.slices);
  }

  /** Stops at a full table and before the next link record. Returns the position of the first record that is left. */
  private *adding(tree: IndexTree, records: readonly LogRecord[], from: number, linked?: LinkedEvents[]): Work<number> {
    for (let at = from; ; at++) {
      const record = records[at];
      if (record === undefined || (at > from && (record.kind === 'tag-links' || this.isFull(tree)))) return at;
      yield* tree.active.adding(record, at === from ? linked : undefined);
    }
  }

  private isFull({ active }: IndexTree): boolean {
    return Math.max(active.memoryBytes, active.logBytes) >= TABLE_SCALE * tableBytesOf(this.log.indexFolder);
  }

  /** Waits for the previous flush, so that at most two tables are in memory. */
  private async startFlush(tree: IndexTree, inThread: boolean): Promise<void> {
    await this.flushing;
    if (tree.runs.filter((run) => !isLarge(run)).length >= WAITING_RUNS) await this.merging;
    if (this.failure !== undefined) throw this.failure;
    tree.freeze(inThread);
    this.flushing = tree.flush(false, inThread).then(
      () => {
        this.merging ??= this.merge(tree).finally(() => {
          this.merging = undefined;
        });
      },
      (error: unknown) => {
        this.failure = error;
      },
    );
  }

  /** Never rejects. */
  private async merge(tree: IndexTree): Promise<void> {
    const removedThrough = this.begin.index;
    const isAllowed = (inputs: readonly Run[]): boolean =>
      mayMergeEarly(inputs) && this.log.indexFolder.hasSpaceFor(plainBytesOf(inputs));
    try {
      for (;;) {
        const inputs = tree.planMerge({ removedThrough, isQuiet: false, isBuilding: true, isAllowed });
        if (inputs.length === 0) return;
        await tree.merge(inputs, { removedThrough, queue: this.budget.merges, signal: this.closing.signal });
      }
    } catch (error) {
      if (!(error instanceof IndexFault)) this.failure = error;
    }
  }
}

function isLarge({ plainBytes }: Run): boolean {
  return plainBytes > LIMITS.indexLargeMergeBytes;
}

/** A node can merge large runs while it serves, so that need not add to the downtime. */
function mayMergeEarly(inputs: readonly Run[]): boolean {
  const large = inputs.filter(isLarge).length;
  return large === 0 || large >= WAITING_RUNS;
}
