import type { TimeSlices } from '../../../async/index.ts';
import { eventOfRow, type LogTail } from '../../../codecs/index.ts';
import { ERASED_NAMESPACE } from '../../../event/index.ts';
import { type CounterRange, isIn } from '../../../state-machines/stream/index.ts';
import { keysOfEvent } from '../keys/event-keys.ts';
import { namespaceKeyIn } from '../keys/id-pages.ts';
import { counterKey, KEY_KINDS, keyAfter } from '../keys/keys.ts';
import { FORMS, firstPosting, idsOf, type KeyCursor, type Posting, WHOLE_LOG } from '../keys/posting.ts';
import { backReferenceRanges, referencedKey } from './back-references.ts';
import type { Purge } from './folder.ts';
import { rowsIn } from './point-lookup.ts';
import { rangesBetween } from './purge.ts';
import type { Run } from './run.ts';
import { RunCursor } from './run-cursor.ts';
import type { RunFile } from './run-file.ts';
import { fileAt } from './split-cursor.ts';

/** Finding the files of one event costs about as much as purging this many bytes of a run. */
const BYTES_PER_EVENT = 8192;
const SEARCHED_EVENTS_MIN = 4096;
const SNAPSHOTS = String.fromCharCode(KEY_KINDS.snapshot);

/** Finds the files of a run that hold erased data. It reads only the run, because the log is already purged. */
export class PurgePlan {
  readonly rewritten = new Set<RunFile>();
  /** The files that hold nothing but outdated aggregate snapshots and failures of jobs. */
  readonly dropped = new Set<RunFile>();
  /** The postings up to this log index are removed too. All their files are in `rewritten`. */
  removedThrough = 0;
  private readonly run: Run;
  private readonly cursor: KeyCursor;
  private readonly purge: Purge;
  private readonly slices: TimeSlices;

  private constructor(run: Run, purge: Purge, slices: TimeSlices) {
    this.run = run;
    this.cursor = run.cursor();
    this.purge = purge;
    this.slices = slices;
  }

  /** `begin` is the start of the log. */
  static async of(run: Run, purge: Purge, begin: LogTail, slices: TimeSlices): Promise<PurgePlan> {
    const plan = new PurgePlan(run, purge, slices);
    const retained = clipped(purge.counters, begin.nextCounter, run.tail.nextCounter - 1);
    const own = clipped(retained, run.firstCounter, run.tail.nextCounter - 1);
    const events = own.reduce((sum, [first, last]) => sum + last - first + 1, 0);
    const isWhole = events > Math.max(SEARCHED_EVENTS_MIN, run.plainBytes / BYTES_PER_EVENT);
    if (isWhole || rangesBetween(purge.counters, 1, begin.nextCounter - 1).length > 0)
      plan.removedThrough = Math.min(begin.index, run.tail.index);
    for (const file of run.files) if (isWhole || file.entry.minIndex <= plan.removedThrough) plan.rewritten.add(file);
    if (isWhole) return plan;
    await plan.addSnapshots();
    await plan.addCopiedEvents(own);
    await plan.addBackReferences(retained);
    return plan;
  }

  private async addSnapshots(): Promise<void> {
    const { files } = this.run;
    const { through } = this.purge;
    for (const file of files.slice(fileAt(files, SNAPSHOTS, 0))) {
      const { firstKey, lastKey, minIndex, maxIndex } = file.entry;
      if (firstKey.charCodeAt(0) > KEY_KINDS.snapshot) return;
      if (firstKey.startsWith(SNAPSHOTS) && lastKey.startsWith(SNAPSHOTS) && maxIndex < through) this.dropped.add(file);
      else if (minIndex < through && (await new RunCursor(file).seek(SNAPSHOTS))?.startsWith(SNAPSHOTS))
        this.rewritten.add(file);
    }
  }

  /** An id page leads to the copy of an event, and the copy to all its keys. */
  private async addCopiedEvents(counters: readonly CounterRange[]): Promise<void> {
    let record = { index: 0, namespaces: new Set<string>() };
    for await (const page of this.pagesOf(counters)) {
      if (page.index !== record.index) record = { index: page.index, namespaces: new Set() };
      for (let counter = page.first; page.start < page.end && counter <= page.last; counter++) {
        const key = isIn(counters, counter) ? namespaceKeyIn(page, counter) : undefined;
        // A replica that copied a purged log has indexed only the blank.
        if (key === undefined || key === ERASED_NAMESPACE) continue;
        this.add(page.key, page.index);
        if (!record.namespaces.has(key)) await this.addCopies(key, page.index);
        record.namespaces.add(key);
      }
    }
  }

  private async *pagesOf(counters: readonly CounterRange[]): AsyncGenerator<Posting, void, undefined> {
    const cursor = this.run.cursor();
    let next = 0;
    for (const [first, last] of counters) {
      for (next = Math.max(next, first); next <= last;) {
        const key = await cursor.seek(counterKey(KEY_KINDS.record, next));
        const page = key?.charCodeAt(0) === KEY_KINDS.record ? await firstPosting(cursor, key, WHOLE_LOG) : undefined;
        if (page === undefined) return;
        yield page;
        next = page.last + 1;
        if (this.slices.isDue) await this.slices.next();
      }
    }
  }

  private async addCopies(namespaceKey: string, index: number): Promise<void> {
    const posting = await firstPosting(this.cursor, namespaceKey, { from: index, to: index });
    for (const row of posting?.form === FORMS.rows ? rowsIn(posting) : []) {
      if (!isIn(this.purge.counters, row.counter)) continue;
      for (const key of keysOfEvent(eventOfRow(row))) await this.addIfListed(key, index);
      if (this.slices.isDue) await this.slices.next();
    }
  }

  private async addIfListed(key: string, index: number): Promise<void> {
    const file = this.fileOf(key, index);
    if (file === undefined || this.rewritten.has(file)) return;
    if (await firstPosting(this.cursor, key, { from: index, to: index })) this.rewritten.add(file);
  }

  private async addBackReferences(counters: readonly CounterRange[]): Promise<void> {
    const { cursor, slices } = this;
    const follow = (reference: Posting): boolean => {
      const { key, index, first, last } = reference;
      const ranges = rangesBetween(counters, first, last);
      if (ranges.length > 0 && [...idsOf(reference).keys()].some((counter) => isIn(ranges, counter))) {
        this.add(key, index);
        this.add(referencedKey(key), index);
      }
      return true;
    };
    for (const { from, end } of backReferenceRanges(counters)) {
      for (let key = await cursor.seek(from); key !== undefined && key < end; key = await cursor.seek(keyAfter(key))) {
        await cursor.visit(key, WHOLE_LOG, false, follow);
        if (slices.isDue) await slices.next();
      }
      if (slices.isDue) await slices.next();
    }
  }

  private add(key: string, index: number): void {
    const file = this.fileOf(key, index);
    if (file !== undefined) this.rewritten.add(file);
  }

  private fileOf(key: string, index: number): RunFile | undefined {
    return this.run.files[fileAt(this.run.files, key, index)];
  }
}

function clipped(ranges: readonly CounterRange[], from: number, to: number): CounterRange[] {
  return rangesBetween(ranges, from, to).map(([first, last]) => [Math.max(first, from), Math.min(last, to)]);
}
