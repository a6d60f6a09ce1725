import type { TimeSlices } from '../../../async/index.ts';
import { uint32At, type Work } from '../../../base/index.ts';
import { UNSLICED } from '../../base/ports.ts';
import { holdsCopies } from '../keys/keys.ts';
import { keyEnd, sortEntries } from './entries.ts';
import type { FileEntry, FlushJob, IndexFolder, RunTarget, TableContent } from './folder.ts';
import { KeyedPostings } from './keyed-postings.ts';
import { type RunWriter, writeRun } from './run-writer.ts';

/** The size of an entry's value, which is the offset of its posting. */
const VALUE_BYTES = 4;
/** The work for one entry is about that for this many bytes. */
const ENTRY_WORK_BYTES = 48;
const WRITTEN_BYTES_AT_ONCE = 32 * 1024;
const PREFETCHED = 32;
/** The typical size of a posting with the copy of an event. */
const COPY_BYTES = 256;
const CACHE_LINE_BYTES = 64;
/** Storing what was read keeps V8 from removing the reads. */
const prefetched = new Uint8Array(1);

/** Sorts and writes a memory table that another thread has filled. */
export function flushTable(folder: Pick<IndexFolder, 'write'>, job: FlushJob): Promise<FileEntry[]> {
  const { table } = job;
  const entries = new Uint32Array(table.count);
  for (let at = 1; at < entries.length; at++) entries[at] = keyEnd(table.entries, entries[at - 1] ?? 0) + VALUE_BYTES;
  sortEntries(table.entries, entries);
  return writeSliced(folder, job, (writer) => writingEntries(table, entries, writer), UNSLICED);
}

export function writeSliced(
  folder: Pick<IndexFolder, 'write'>,
  target: RunTarget,
  writing: (writer: RunWriter) => Work<void>,
  slices: TimeSlices,
): Promise<FileEntry[]> {
  return writeRun(folder, target, async (writer) => {
    for (const _ of writing(writer)) {
      if (writer.mustDrain) await writer.drain();
      if (slices.isDue) await slices.next();
    }
  });
}

export function* writingEntries(table: TableContent, sorted: Uint32Array, writer: RunWriter): Work<void> {
  const postings = new KeyedPostings();
  postings.keys = bufferOf(table.entries);
  postings.bytes = bufferOf(table.postings);
  for (let at = 0; at < sorted.length; yield) at = writeSome(postings, sorted, at, writer);
}

/** Returns the position at which to continue. */
function writeSome(postings: KeyedPostings, sorted: Uint32Array, from: number, writer: RunWriter): number {
  const { keys, bytes } = postings;
  let at = from;
  for (let work = 0; at < sorted.length && work < WRITTEN_BYTES_AT_ONCE; at++) {
    if (at % PREFETCHED === 0) prefetch(keys, bytes, sorted, at);
    postings.entry = sorted[at] ?? 0;
    writer.add(postings.atPosting(bytes, uint32At(keys, keyEnd(keys, postings.entry))));
    work += ENTRY_WORK_BYTES + postings.end - postings.start;
  }
  return at;
}

/**
 * Loads the next postings into the CPU's cache. In key order they are scattered over the table, and the CPU overlaps
 * its waits for memory only in a loop as short as this one.
 */
function prefetch(keys: Buffer, bytes: Buffer, sorted: Uint32Array, from: number): void {
  let touched = 0;
  for (let at = from, end = Math.min(sorted.length, from + PREFETCHED); at < end; at++) {
    const entry = sorted[at] ?? 0;
    const start = uint32At(keys, keyEnd(keys, entry));
    const until = Math.min(bytes.length, start + (holdsCopies(keys[entry + 2] ?? 0) ? COPY_BYTES : 1));
    for (let position = start; position < until; position += CACHE_LINE_BYTES) touched |= bytes[position] ?? 0;
  }
  prefetched[0] = touched;
}

function bufferOf({ buffer, byteOffset, byteLength }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength);
}
