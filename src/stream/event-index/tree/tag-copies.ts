import type { TimeSlices } from '../../../async/index.ts';
import { ByteSink, ByteSource } from '../../../base/index.ts';
import { splitRows, writeRowNamespace } from '../../../codecs/index.ts';
import { KEY_KINDS, NAMESPACE_KIND, textOf } from '../keys/keys.ts';
import { awaitsCopies, FORMS, idsOf, nextPosting, type Posting, writeRowsPosting } from '../keys/posting.ts';
import type { Block } from './block.ts';
import { memoryOf } from './entries.ts';
import type { FileEntry, MergeJob, RunCoverage } from './folder.ts';
import { KeyedPostings } from './keyed-postings.ts';
import type { Run } from './run.ts';
import { chunksOf, type RunFile, type RunSource } from './run-file.ts';
import type { RunWriter } from './run-writer.ts';

/*
 * During an import, a memory table and its run hold one copy of an event, under its namespace, and only its id under
 * its tags. Before the run is merged, its files with tags are replaced by those that a table with all copies would have
 * produced. The run is no larger than a table, so its events fit into memory meanwhile.
 */

/** The consecutive files of a run that can hold tags, and those that can hold namespaces. */
export function filesForCopies({ files }: Run): { readonly tags: RunFile[]; readonly namespaces: FileEntry[] } {
  const mayHoldTags = ({ entry: { firstKey, lastKey } }: RunFile): boolean =>
    (firstKey.charCodeAt(0) || 0) <= KEY_KINDS.tag && KEY_KINDS.tag <= lastKey.charCodeAt(0);
  return {
    tags: files.filter(mayHoldTags),
    namespaces: files.map(({ entry }) => entry).filter(({ lastKey }) => lastKey.charCodeAt(0) >= NAMESPACE_KIND),
  };
}

/** Rewrites the job's input, with copies in place of the postings that await them. */
export async function copyUnderTags(
  folder: RunSource,
  writer: RunWriter,
  { inputs, namespaceFiles = [], coverage }: MergeJob,
  slices: TimeSlices,
): Promise<void> {
  const copies = new Copies(coverage, namespaceFiles);
  for await (const chunk of chunksOf(folder, namespaceFiles))
    for (const leaf of chunk) {
      copies.collect(leaf);
      if (slices.isDue) await slices.next();
    }
  for await (const chunk of chunksOf(folder, inputs.flat()))
    for (const leaf of chunk) {
      copies.rewrite(leaf, writer);
      if (writer.mustDrain) await writer.drain();
      if (slices.isDue) await slices.next();
    }
  folder.free?.(copies.memory);
}

/** An event has four offsets: the start and end of its encoded namespace, and of its row. */
const OFFSETS = 4;

/** The copies of a run's events, by counter. */
class Copies {
  private readonly firstCounter: number;
  private readonly encoded: ByteSink;
  private readonly offsets: Uint32Array;
  private readonly row = new KeyedPostings();
  private readonly rows = new ByteSink();
  private readonly posting = new ByteSink();
  /** Views of `encoded` and `posting`. A buffer copies a range without allocating. */
  private encodedBytes: Buffer = Buffer.alloc(0);
  private postingBytes: Buffer = Buffer.alloc(0);

  constructor({ firstCounter, tail }: RunCoverage, files: readonly FileEntry[]) {
    this.firstCounter = firstCounter;
    this.encoded = new ByteSink(files.reduce((sum, { plainBytes }) => sum + plainBytes, 0));
    this.offsets = new Uint32Array(OFFSETS * (tail.nextCounter - firstCounter));
  }

  get memory(): Uint8Array {
    return this.encoded.memory;
  }

  collect(leaf: Block): void {
    const { encoded, offsets } = this;
    for (let at = 0; at < leaf.rows; at++) {
      const { bytes, entry, start, end } = this.row.atRow(leaf, at);
      if ((bytes[entry + 2] ?? 0) < NAMESPACE_KIND) continue;
      const nameStart = encoded.byteLength;
      writeRowNamespace(encoded, textOf(leaf.key(at)));
      const nameEnd = encoded.byteLength;
      for (const source = new ByteSource(bytes, start); source.position < end;) {
        const posting = nextPosting('', bytes, source);
        for (const row of posting.form === FORMS.rows ? splitRows(posting, '') : []) {
          const slot = OFFSETS * (row.counter - this.firstCounter);
          offsets[slot] = nameStart;
          offsets[slot + 1] = nameEnd;
          offsets[slot + 2] = encoded.byteLength;
          encoded.append(bytes, row.start, row.end);
          offsets[slot + 3] = encoded.byteLength;
        }
      }
    }
  }

  rewrite(leaf: Block, writer: RunWriter): void {
    const { row } = this;
    this.encodedBytes = memoryOf(this.encoded, this.encodedBytes);
    for (let at = 0; at < leaf.rows; at++) {
      const { bytes, entry, start, end } = row.atRow(leaf, at);
      if (bytes[entry + 2] !== KEY_KINDS.tag) writer.add(row);
      else
        for (const source = new ByteSource(bytes, start); source.position < end;) {
          const { position } = source;
          const posting = nextPosting('', bytes, source);
          const isCopied = awaitsCopies(posting) && this.encode(posting);
          writer.add(isCopied ? row.atPosting(this.postingBytes, 0) : row.atPosting(bytes, position));
        }
    }
  }

  /** Returns false if an event has no copy, which a repair after a purge can cause. Its id then stays. */
  private encode(listed: Posting): boolean {
    const { offsets, rows, posting, encodedBytes } = this;
    let previousName = -1;
    rows.clear();
    for (const counter of listed.count === 1 ? [listed.first] : idsOf(listed).keys()) {
      const slot = OFFSETS * (counter - this.firstCounter);
      const name = offsets[slot] ?? 0;
      const end = offsets[slot + 3] ?? 0;
      if (end === 0) return false;
      if (name !== previousName) rows.append(encodedBytes, name, offsets[slot + 1] ?? 0);
      rows.append(encodedBytes, offsets[slot + 2] ?? 0, end);
      previousName = name;
    }
    posting.clear();
    writeRowsPosting(posting, listed, rows);
    this.postingBytes = memoryOf(posting, this.postingBytes);
    return true;
  }
}
