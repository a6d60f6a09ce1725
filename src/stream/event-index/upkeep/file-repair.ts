import type { LogRecord } from '../../../codecs/index.ts';
import { ERASED_NAMESPACE } from '../../../event/index.ts';
import { namespaceKeyIn } from '../keys/id-pages.ts';
import { KEY_KINDS, keyOf } from '../keys/keys.ts';
import { type Posting, readPosting, type Span } from '../keys/posting.ts';
import { referencedKey } from '../tree/back-references.ts';
import type { FileEntry } from '../tree/folder.ts';
import { MemoryTable } from '../tree/memory-table.ts';
import type { Run } from '../tree/run.ts';
import type { RunFile } from '../tree/run-file.ts';
import { endsBefore, startsAfter } from '../tree/split-cursor.ts';
import { fillTable, type Reindexing, tailAt } from './reindexing.ts';

const BLANKS_KEY = keyOf(ERASED_NAMESPACE);

/**
 * Collects the postings of one file of a run, by indexing its records again and keeping the postings in its range.
 *
 * A record yields the same postings every time, unless a purge has changed it: its remaining events may then be copied
 * or listed differently. The postings of such a record are therefore compared with those in the run's other files.
 */
export class FileRepair {
  /** The records to index. */
  readonly span: Span;
  indexedThrough: number;
  private readonly run: Run;
  private readonly source: Reindexing;
  private readonly previous: FileEntry | undefined;
  private readonly next: FileEntry | undefined;
  private readonly kept: MemoryTable;
  private isConsistent: boolean;

  constructor(run: Run, file: RunFile, source: Reindexing) {
    const { firstKey, lastKey, minIndex, maxIndex, hasLinks } = file.entry;
    const mayHold = (kind: number): boolean => firstKey.charCodeAt(0) <= kind && kind <= lastKey.charCodeAt(0);
    // These postings do not have the log index of the record that they come from.
    const needsAll = hasLinks || mayHold(KEY_KINDS.shapes) || (run.hasLinks && mayHold(KEY_KINDS.backReference));
    this.span = needsAll ? { from: run.after + 1, to: run.tail.index } : { from: minIndex, to: maxIndex };
    this.indexedThrough = this.span.from - 1;
    this.isConsistent = !run.omitsTagNames;
    this.run = run;
    this.source = source;
    this.previous = run.files[run.files.indexOf(file) - 1]?.entry;
    this.next = run.files[run.files.indexOf(file) + 1]?.entry;
    this.kept = new MemoryTable(run.tail, run.purgedThrough);
  }

  /** Returns undefined if the postings would contradict the other files. The whole run must then be rebuilt. */
  async collect(): Promise<MemoryTable | undefined> {
    const { run, source, span } = this;
    while (this.isConsistent && this.indexedThrough < span.to) {
      const table = new MemoryTable(await tailAt(source.log, this.indexedThrough), run.purgedThrough);
      table.defersCopies = run.awaitsCopies;
      let taken = 0;
      await fillTable(table, span.to, source, (record) => {
        const others = this.take(table, taken, mayHaveChanged(record));
        taken = table.postingCount;
        this.indexedThrough = record.index;
        return others.length === 0 ? undefined : this.compare(others);
      });
      this.isConsistent &&= !table.tagNames.isFull;
      if (table.tail.index > table.after) table.shapes().write(table, table);
      this.take(table, taken, false);
      this.indexedThrough = table.tail.index;
    }
    return this.isConsistent ? this.kept : undefined;
  }

  /** Keeps the new postings of a table that belong to the file, and returns the others if they are wanted. */
  private take(table: MemoryTable, from: number, wantsOthers: boolean): Posting[] {
    const { previous, next, kept } = this;
    const others: Posting[] = [];
    table.visitAdded(from, (key, bytes, start) => {
      if (!wantsOthers && (key < (previous?.lastKey ?? key) || key > (next?.firstKey ?? key))) return;
      const posting = readPosting(key, bytes, start);
      const isOwn =
        (!previous || endsBefore(previous, key, posting.index)) && (!next || startsAfter(next, key, posting.index));
      if (isOwn) kept.open(key).append(bytes, start, posting.end);
      else if (wantsOthers && key !== BLANKS_KEY && referencedKey(key) !== BLANKS_KEY) others.push(posting);
    });
    return others;
  }

  private async compare(postings: readonly Posting[]): Promise<void> {
    const { slices } = this.source;
    const cursor = this.run.cursor();
    for (const posting of postings) {
      let isStored = false;
      await cursor.visit(posting.key, { from: posting.index, to: posting.index }, false, (stored) => {
        isStored = areAlike(stored, posting);
        return !isStored;
      });
      this.isConsistent &&= isStored;
      if (slices.isDue) await slices.next();
    }
  }
}

/** A purged record with one event has no event left whose postings could differ. */
function mayHaveChanged({ kind, purgedBy, eventCount }: LogRecord): boolean {
  return purgedBy !== undefined && (kind === 'tag-links' || eventCount > 1);
}

function areAlike(stored: Posting, posting: Posting): boolean {
  if (stored.form !== posting.form || stored.first !== posting.first || stored.count !== posting.count) return false;
  if (posting.key.charCodeAt(0) !== KEY_KINDS.record) return true;
  const copyIn = (page: Posting, counter: number): string => namespaceKeyIn(page, counter) ?? BLANKS_KEY;
  for (let counter = posting.first; counter <= posting.last; counter++)
    if (copyIn(stored, counter) !== copyIn(posting, counter)) return false;
  return true;
}
