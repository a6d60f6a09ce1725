import TinyQueue from 'tinyqueue';
import { runSliced, type TimeSlices } from '../../async/index.ts';
import { advanced, type Counter, counter, LIMITS, logIndex, type Work } from '../../base/index.ts';
import { batchesOf, openingStoredBatch } from '../../codecs/index.ts';
import type { EventId, NamespaceFilter, StoredBatch } from '../../event/index.ts';
import { type CommittedLog, type NamespaceCount, type NamespaceCursor, UNSLICED } from '../base/ports.ts';
import { compareKeys, keyOf, type Span } from '../event-index/index.ts';

export interface TallyOptions {
  readonly namespaces: NamespaceFilter;
  readonly after: Buffer;
  readonly afterCounter: Counter;
  readonly beforeCounter: number;
  /** The maximum number of names in memory. Default: `LIMITS.talliedNamespaces`. */
  readonly max?: number;
  readonly slices?: TimeSlices;
}

/**
 * Counts the events per namespace in unindexed records. At most `LIMITS.talliedNamespaces` names are in memory. If
 * there are more, the records are scanned again for the later names.
 */
export class RecordTally implements NamespaceCursor {
  private readonly ranges: readonly Span[];
  private readonly log: Pick<CommittedLog, 'read'>;
  private readonly options: TallyOptions;
  private after: Buffer;
  private ended = false;

  constructor(ranges: readonly Span[], log: Pick<CommittedLog, 'read'>, options: TallyOptions) {
    this.ranges = ranges;
    this.log = log;
    this.options = options;
    this.after = options.after;
  }

  async next(): Promise<readonly NamespaceCount[]> {
    if (this.ended) return [];
    const { slices = UNSLICED } = this.options;
    const window = new TallyWindow({ ...this.options, after: this.after });
    for (const { from, to } of this.ranges) {
      for (let next = logIndex(from); next <= to;) {
        const records = await this.log.read(next, logIndex(to), LIMITS.readChunkBytes);
        for (const record of records) {
          if (record.kind !== 'events') continue;
          for (const batch of batchesOf(record)) {
            await runSliced(slices, window.counting(batch));
            if (slices.isDue) await slices.next();
          }
        }
        next = advanced(next, logIndex(next + records.length), 'counting namespaces');
      }
    }
    this.ended = window.isWhole;
    const counted = await runSliced(slices, window.ascending());
    this.after = Buffer.from(counted.at(-1)?.name ?? this.after);
    return counted;
  }
}

/** The number of names to process between yields. */
const NAMES_AT_ONCE = 16;

/** The approximate memory overhead of a name, excluding its text. */
const NAME_OVERHEAD_BYTES = 400;

class Tally {
  readonly text: string;
  /** Sorts like the name's bytes, without a native call. */
  readonly key: string;
  count = 0;
  first: EventId | undefined;
  last: EventId | undefined;

  constructor(text: string) {
    this.text = text;
    this.key = keyOf(text);
  }

  add(id: EventId): void {
    this.count++;
    this.first ??= id;
    this.last = id;
  }
}

/** The tallies of the first names after a given name, limited by count and by size. */
export class TallyWindow {
  isWhole = true;
  private readonly options: TallyOptions;
  private readonly afterKey: string;
  private bytes = 0;
  private readonly tallies = new Map<string, Tally>();
  private readonly greatest = new TinyQueue<Tally>([], (left, right) => compareKeys(right.key, left.key));

  constructor(options: TallyOptions) {
    this.options = options;
    this.afterKey = options.after.toString('latin1');
  }

  /** Events must be counted in log order. */
  *counting(batch: StoredBatch): Work<void> {
    const { baseCounter, actor } = batch.header;
    const { namespaces, afterCounter, beforeCounter } = this.options;
    const count = Math.min(batch.header.count, beforeCounter - baseCounter);
    const first = Math.max(0, afterCounter + 1 - baseCounter);
    if (first >= count) return;
    const body = yield* openingStoredBatch(batch);
    // Skip names that occur only in events outside the range.
    const met = new Set<number>();
    for (let position = first; position < count; position++) met.add(body.namespaceIndexOf(position));
    const tallies: (Tally | undefined)[] = [];
    for (const [at, name] of body.namespaces.entries()) {
      tallies.push(met.has(at) && namespaces.matches(name) ? this.tallyOf(name) : undefined);
      if (at % NAMES_AT_ONCE === 0) yield;
    }
    if (tallies.every((tally) => tally === undefined)) return;
    for (let position = first; position < count; position++) {
      tallies[body.namespaceIndexOf(position)]?.add({ counter: counter(baseCounter + position), actor });
    }
  }

  /** Returns undefined if the name is outside this window. */
  tallyOf(text: string): Tally | undefined {
    const known = this.tallies.get(text);
    if (known !== undefined) return known;
    const tally = new Tally(text);
    const { key } = tally;
    const { max = LIMITS.talliedNamespaces } = this.options;
    if (key <= this.afterKey || (!this.isWhole && key > (this.greatest.peek()?.key ?? key))) return undefined;
    this.tallies.set(text, tally);
    this.greatest.push(tally);
    this.bytes += 2 * key.length + NAME_OVERHEAD_BYTES;
    while (this.tallies.size > max || (this.bytes > LIMITS.talliedNamespaceBytes && this.tallies.size > 1))
      this.dropGreatest();
    return this.tallies.has(text) ? tally : undefined;
  }

  /** A dropped name never reenters the window, so the counts of the remaining names are complete. */
  private dropGreatest(): void {
    this.isWhole = false;
    const dropped = this.greatest.pop();
    if (dropped === undefined) return;
    this.tallies.delete(dropped.text);
    this.bytes -= 2 * dropped.key.length + NAME_OVERHEAD_BYTES;
  }

  /** Empties the window. */
  *ascending(): Work<NamespaceCount[]> {
    const counted: NamespaceCount[] = [];
    for (let next = this.greatest.pop(); next !== undefined; next = this.greatest.pop()) {
      const { text, count, first, last } = next;
      if (first !== undefined && last !== undefined) counted.push({ name: Buffer.from(text), count, first, last });
      if (counted.length % NAMES_AT_ONCE === 0) yield;
    }
    return counted.reverse();
  }
}
