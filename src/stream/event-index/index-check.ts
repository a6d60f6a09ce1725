import { crc32 } from 'node:zlib';
import { ByteSource, LIMITS } from '../../base/index.js';
import { verified } from './block.js';
import { CopyFiles } from './copy-files.js';
import { IndexFault, type IndexReader } from './folder.js';
import { isRunName } from './index-tree.js';
import { KEY_KINDS } from './keys.js';
import { type Posting, readPosting } from './posting.js';
import { LOCATOR_BYTES } from './record-keys.js';
import { Run } from './run.js';

export interface CheckedIndex {
  readonly incarnation: string;
  /**
   * Retention has removed the records up to this log index, and possibly their copies. May advance during the check.
   */
  readonly removedThrough: () => number;
  /** The runs of an open index. If absent, the check uses the runs that opening the index would keep. */
  readonly runs?: () => readonly string[] | undefined;
}

/**
 * Verifies every block and event copy of an index, and describes the first corruption. Flushes and merges may run
 * concurrently. Rejects with {@link IndexFault} if a file cannot be read for another reason.
 */
export async function findIndexFault(files: IndexReader, index: CheckedIndex): Promise<string | undefined> {
  const known = index.runs?.();
  const names = await files.list();
  const copies = new CopyFiles(files, names, Number.POSITIVE_INFINITY);
  const faultIn = async (name: string, check: () => Promise<unknown>): Promise<string | undefined> => {
    const fault = await faultOf(check);
    // A merge or retention may have deleted the run.
    return fault !== undefined && (index.runs?.() ?? (await files.list())).includes(name) ? fault : undefined;
  };
  const runs: Run[] = [];
  for (const name of known ?? names.filter(isRunName)) {
    const fault = await faultIn(name, async () => runs.push(await Run.open(files, name)));
    if (fault !== undefined) return fault;
  }
  let covered: number | undefined;
  for (const run of runs.sort((left, right) => left.after - right.after || right.tail.index - left.tail.index)) {
    const continues = covered === undefined ? run.after <= index.removedThrough() : run.after === covered;
    if (run.header.incarnation !== index.incarnation || (known === undefined && !continues)) continue;
    covered = run.tail.index;
    const fault = await faultIn(run.name, () => checkRun(run, copies, index));
    if (fault !== undefined) return fault;
  }
  return undefined;
}

async function faultOf(check: () => Promise<unknown>): Promise<string | undefined> {
  try {
    await check();
    return undefined;
  } catch (error) {
    if (error instanceof IndexFault && error.kind === 'corrupt') return error.message;
    throw error;
  }
}

/** Record keys reference all event copies in file order, so the other keys need not be followed. */
async function checkRun(run: Run, copies: CopyFiles, { incarnation, removedThrough }: CheckedIndex): Promise<void> {
  const seed = crc32(incarnation);
  for await (const leaf of run.leaves()) {
    for (let row = 0; row < leaf.rows; row++) {
      const kind = leaf.key(row).charCodeAt(0);
      if (kind !== KEY_KINDS.record && kind !== KEY_KINDS.snapshot) continue;
      const { start, end } = leaf.row(row);
      for (const source = new ByteSource(leaf.bytes, start); source.position < end; ) {
        const posting = readPosting(source);
        if (posting.length === 0 || posting.index <= removedThrough()) continue;
        try {
          const content = await copies.read(posting.address, posting.length);
          if (kind === KEY_KINDS.snapshot) verified(content, seed, `the copy of record ${posting.index}`);
          else await checkLocated(posting, content, copies, seed);
        } catch (error) {
          if (posting.index > removedThrough()) throw error;
        }
      }
    }
  }
}

async function checkLocated(record: Posting, locators: Uint8Array, copies: CopyFiles, seed: number): Promise<void> {
  const lengths = new Map<number, number>();
  for (let at = 0; at < locators.byteLength; at += LOCATOR_BYTES) {
    const locator = new ByteSource(locators, at);
    const [distance, length] = [locator.uint32(), locator.uint32()];
    if (distance === 0 && length === 0) continue;
    const known = lengths.get(distance);
    if (known === length) continue;
    if (known !== undefined || length > Math.min(distance, LIMITS.eventDataBytesMax))
      throw new IndexFault('corrupt', `a locator of record ${record.index} is invalid`);
    verified(await copies.read(record.address - distance, length), seed, `a copy from record ${record.index}`);
    lengths.set(distance, length);
  }
}
