import { type Counter, counter } from '../../base/index.ts';
import { decodeContent, encodeContent, unknownContent } from '../content.ts';
import type { CommittedRecord } from '../state-machine.ts';
import type { Lineage } from './erasure-list.ts';

/** The content of an `ancestry` record, which a restore, a recovery or a repair appends (ADR 30). */
export interface AncestryContent {
  /** The incarnations whose logs equal this one before the record. */
  readonly parents: readonly string[];
  /** The first counter that the record skips. Its header has the counter with which the stream continues. */
  readonly gapStart: number;
}

/** An applied `ancestry` record. No event has a counter from `gapStart` up to, but not including, `nextCounter`. */
export interface CounterGap extends AncestryContent {
  readonly index: number;
  readonly nextCounter: number;
}

/** See `StreamAncestor` in proto/flotilla/v1/event.proto. */
export interface AncestorLog {
  readonly incarnation: string;
  readonly lastCounter: number;
  readonly nextCounter: number;
  readonly lastIndex: number;
}

export function encodeAncestry({ parents, gapStart }: AncestryContent): Uint8Array {
  return encodeContent({ parents, gapStart });
}

export function decodeAncestry(payload: Uint8Array): AncestryContent {
  const { parents, gapStart, ...rest } = decodeContent<AncestryContent>('an ancestry record', payload);
  const [unknown] = Object.keys(rest);
  if (unknown !== undefined) throw unknownContent(`an ancestry record with ${JSON.stringify(unknown)}`);
  return { parents, gapStart };
}

/** A stream's earlier incarnations, and the arithmetic for counters across the gaps that follow them. Immutable. */
export class Ancestry {
  static readonly NONE = new Ancestry([]);

  /** Oldest first. Two gaps touch if no event was appended between two restores. */
  readonly counterGaps: readonly CounterGap[];

  constructor(counterGaps: readonly CounterGap[]) {
    this.counterGaps = counterGaps;
  }

  /** Oldest first. */
  get ancestors(): AncestorLog[] {
    return this.counterGaps.flatMap(({ parents, gapStart, nextCounter, index }) => {
      const shared = { lastCounter: this.lastThrough(gapStart - 1), nextCounter, lastIndex: index - 1 };
      return parents.map((incarnation) => ({ incarnation, ...shared }));
    });
  }

  /** The index of the last `ancestry` record, or 0. */
  get lastIndex(): number {
    return this.counterGaps.at(-1)?.index ?? 0;
  }

  lineageOf(incarnation: string): Lineage {
    return { incarnation, ancestors: this.ancestors };
  }

  descendsFrom(incarnation: string): boolean {
    return this.counterGaps.some(({ parents }) => parents.includes(incarnation));
  }

  after({ kind, index, firstCounter, payload }: CommittedRecord): Ancestry {
    if (kind !== 'ancestry') return this;
    return new Ancestry([...this.counterGaps, { index, nextCounter: firstCounter, ...decodeAncestry(payload) }]);
  }

  isInGap(sought: number): boolean {
    return this.firstFrom(sought) !== sought;
  }

  /** The lowest counter outside the gaps that is at least `from`. */
  firstFrom(from: number): Counter {
    let first = from;
    for (const { gapStart, nextCounter } of this.counterGaps)
      if (gapStart <= first && first < nextCounter) first = nextCounter;
    return counter(first);
  }

  /** The highest counter outside the gaps that is at most `through`, or 0. */
  lastThrough(through: number): Counter {
    let last = through;
    for (let at = this.counterGaps.length - 1; at >= 0; at--) {
      const gap = this.counterGaps[at];
      if (gap !== undefined && gap.gapStart <= last && last < gap.nextCounter) last = gap.gapStart - 1;
    }
    return counter(last);
  }

  /**
   * Moves the start of a range back over a gap that precedes it. The start of a stream always has this form, so that
   * the counter before it is the last removed event. Released clients rely on that to tell if they have missed one.
   */
  lowestStart(first: number): Counter {
    return counter(this.lastThrough(first - 1) + 1);
  }

  /** The number of counters from `first` to `last`, inclusive, that are not in a gap. */
  count(first: number, last: number): number {
    let count = Math.max(0, last - first + 1);
    for (const { gapStart, nextCounter } of this.counterGaps)
      count -= Math.max(0, Math.min(last + 1, nextCounter) - Math.max(first, gapStart));
    return count;
  }

  /** The counter at which the last `count` events before `end` begin, or 1 if there are fewer. */
  firstOfLast(count: number, end: number): number {
    let first = end - count;
    for (const { gapStart, nextCounter } of this.counterGaps.toReversed())
      if (nextCounter <= end && first < nextCounter) first -= nextCounter - gapStart;
    return Math.max(1, first);
  }
}
