import { andThen, everyInTurn } from '../../../async/index.ts';
import { firstWhere, present } from '../../../base/index.ts';
import type { KeyCursor, KeySummary, PostingVisitor, Span } from '../keys/posting.ts';
import type { FileRange } from './folder.ts';
import { RunCursor } from './run-cursor.ts';
import type { RunFile } from './run-file.ts';

export function endsBefore({ lastKey, lastIndex }: FileRange, key: string, index: number): boolean {
  return lastKey < key || (lastIndex < index && lastKey === key);
}

export function startsAfter({ firstKey, firstIndex }: FileRange, key: string, index: number): boolean {
  return firstKey > key || (firstIndex > index && firstKey === key);
}

/** The position of the first file with a posting at or after a key and log index, or the number of files. */
export function fileAt(files: readonly RunFile[], key: string, index: number): number {
  return firstWhere(files, ({ entry }) => !endsBefore(entry, key, index));
}

/** Reads a run that is split into files. It opens only the files whose range can hold the result. */
export class SplitCursor implements KeyCursor {
  private readonly files: readonly RunFile[];
  private at = -1;
  private cursor: RunCursor | undefined;

  constructor(files: readonly RunFile[]) {
    this.files = files;
  }

  seek(key: string): Promise<string | undefined> | string | undefined {
    const at = this.firstFile(key, 0);
    const firstKey = this.files[at]?.entry.firstKey;
    return firstKey === undefined || firstKey >= key ? firstKey : this.enter(at).seek(key);
  }

  visit(key: string, span: Span, backwards: boolean, visitor: PostingVisitor): Promise<void> | void {
    const first = this.firstFile(key, span.from);
    const last = this.lastFile(key, span.to, first);
    if (last < first) return undefined;
    if (last === first) return this.enter(first).visit(key, span, backwards, visitor);
    return visitInTurn(this.files.slice(first, last + 1), key, span, backwards, visitor);
  }

  summarize(key: string, span: Span): ReturnType<KeyCursor['summarize']> {
    const first = this.firstFile(key, span.from);
    const last = this.lastFile(key, span.to, first);
    if (last < first) return undefined;
    return last === first ? this.enter(first).summarize(key, span) : this.summarizeFiles(key, span, first, last);
  }

  /** The files between the first and the last hold only this key, so the manifest has their counts. */
  private async summarizeFiles(key: string, span: Span, first: number, last: number): Promise<KeySummary> {
    const start = present(await this.enter(first).summarize(key, span), 'a file lacks its last posting');
    const end = present(await this.enter(last).summarize(key, span), 'a file lacks its first posting');
    const between = this.files.slice(first + 1, last).reduce((sum, { entry }) => sum + entry.lastKeyEvents, 0);
    return { count: start.count + between + end.count, oldest: start.oldest, newest: end.newest };
  }

  private firstFile(key: string, index: number): number {
    const current = this.at === -1 ? undefined : this.files[this.at]?.entry;
    const isInside = current !== undefined && current.firstKey < key && key < current.lastKey;
    return isInside ? this.at : fileAt(this.files, key, index);
  }

  /** The last file that starts at or before a key and log index. Most keys end in their first file. */
  private lastFile(key: string, index: number, first: number): number {
    const own = this.files[first]?.entry;
    if (own === undefined || startsAfter(own, key, index)) return first - 1;
    return own.lastKey !== key ? first : firstWhere(this.files, ({ entry }) => startsAfter(entry, key, index)) - 1;
  }

  private enter(at: number): RunCursor {
    if (at !== this.at || this.cursor === undefined)
      this.cursor = new RunCursor(present(this.files[at], 'no such file'));
    this.at = at;
    return this.cursor;
  }
}

function visitInTurn(files: RunFile[], key: string, span: Span, backwards: boolean, visitor: PostingVisitor) {
  let wantsMore = true;
  const watching: PostingVisitor = (posting) => {
    wantsMore = visitor(posting);
    return wantsMore;
  };
  const visit = (file: RunFile) => andThen(new RunCursor(file).visit(key, span, backwards, watching), () => wantsMore);
  return andThen(everyInTurn(backwards ? files.reverse() : files, visit), () => undefined);
}
