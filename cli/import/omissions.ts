import { systemEventsText } from '../events/system-globs.ts';
import { eventsText } from '../io/output.ts';
import { mapFlag, namesText, placeholderFor } from './map-rules.ts';

/** JSON lines can have any number of different keys. */
const LISTED_COLUMNS = 200;

const TEXTS = {
  systemEvents: (count: number) =>
    `skipped ${systemEventsText(count)}; use --system-prefix to import them under another namespace`,
  parents: (count: number) =>
    `${eventsText(count)} lost the parent id because the parent is not earlier in the import; ` +
    'use --keep-parents to keep the original ids',
  timestamps: (count: number) =>
    `the timestamps of ${eventsText(count)} are dropped; add --name to keep these times as occurredAt`,
  emptyTimes: (count: number) => `occurredAt is the time of the import for ${eventsText(count)} with an empty time`,
  cancelled: (count: number) => `skipped ${eventsText(count)} whose scheduled delivery was cancelled`,
  otherLines: (count: number) => `skipped ${count} lines that are titles, repeated headers or row counts`,
  unfinishedLines: () => 'skipped the last line, which is still being written',
  deadLetters: (count: number) => `${eventsText(count)} failed the stream's checks and went to the dead letters`,
};

function adviceFor(dropped: readonly string[]): string {
  const name = dropped.find((each) => /^[^{}"\p{Control}]+$/u.test(each));
  if (name === undefined) return 'give it a name without braces, quotes or line breaks, and map it';
  const start = /^id$/i.test(name) ? 'tag=source:' : `metadata.${name.replaceAll('=', '-')}=`;
  return `add ${mapFlag(start + placeholderFor(name))}`;
}

/** Everything in the input that does not reach the stream. */
export class Omissions {
  private readonly warn: (message: string) => void;
  private readonly columns = new Set<string>();
  private readonly topics = new Set<string>();
  private readonly counts = new Map<string, number>();
  /** Whether any row had a value, for each mapped path into a JSON column. */
  private readonly paths = new Map<string, boolean>();

  constructor(warn: (message: string) => void) {
    this.warn = warn;
  }

  /** For rows that are read without being imported. */
  static unreported(): Omissions {
    return new Omissions(() => undefined);
  }

  count(kind: keyof typeof TEXTS, count = 1): void {
    if (count > 0) this.counts.set(kind, (this.counts.get(kind) ?? 0) + count);
  }

  /** Warns at once, so that the user can stop a long import. */
  dropColumns(names: readonly string[]): void {
    const added = names.filter((name) => !this.columns.has(name)).slice(0, LISTED_COLUMNS - this.columns.size);
    for (const name of added) this.columns.add(name);
    if (added.length === 0) return;
    this.warn(`these columns are not mapped and are dropped: ${namesText(added)}; to keep one, ${adviceFor(added)}`);
  }

  /** Warns unless an earlier warning had the same topic. Topics must not come from the rows, which are unlimited. */
  warnOnce(topic: string, message: string): void {
    if (!this.topics.has(topic)) this.warn(message);
    this.topics.add(topic);
  }

  notePath(name: string, hasValue: boolean): void {
    if (!this.paths.get(name)) this.paths.set(name, hasValue);
  }

  /** Resets the counts, so that reading the input again does not double them. */
  clearCounts(): void {
    this.counts.clear();
  }

  warnOfCounts(): void {
    for (const [name, hasValue] of this.paths)
      if (!hasValue) this.warn(`no row has a value for {${name}}; check its spelling, or write {${name}?}`);
    for (const [kind, textOf] of Object.entries(TEXTS)) {
      const count = this.counts.get(kind);
      if (count !== undefined) this.warn(textOf(count));
    }
  }

  summary(): object {
    return { ...(this.columns.size > 0 && { columns: [...this.columns] }), ...Object.fromEntries(this.counts) };
  }
}
