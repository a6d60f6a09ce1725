import { setTimeout as sleep } from 'node:timers/promises';
import { assert, BoundedQueue, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.js';
import { type Event, sizeOf } from '../../event/index.js';
import { runSliced, type Stream, selected } from '../../stream/index.js';
import { type Filter, plainSizeOf } from '../../wire/index.js';
import type { Reader } from './read-resources.js';

/** What a filter selects of some consecutive records. All tails get the same array, so a door can encode it once. */
export interface TailStep {
  readonly events: readonly Event[];
  readonly bytes: number;
  /** The record behind them. */
  readonly next: LogIndex;
}

/** Fewer tails than this read each by itself. */
const TAILS_MIN = 8;
const TAILS_PER_TURN = 8;
/**
 * New events wait so long for each tail, counted from the step before: a write to each socket for each commit would
 * take all of a node's time from its producers.
 */
const PAUSE_MS_PER_TAIL = 0.4;

/** The tails of a node that have caught up, by what they select: many alike cost one read of the log, not one each. */
export class SharedTails {
  private readonly fanOuts = new Map<Stream, Map<string, FanOut>>();
  /** One function for each step that is kept, which forgets it; the oldest first. */
  private readonly kept: (() => void)[] = [];
  private readonly waiting = new BoundedQueue<() => void>(LIMITS.openReads);

  /**
   * Resolves when a tail may send a step. All of them wake together, and what their sockets take can't be timed here:
   * so a few go on in each turn of the event loop, and producers hardly wait for them.
   */
  turn(): Promise<void> {
    if (this.waiting.length === 0) setImmediate(() => this.admit());
    return new Promise((resolve) => assert(this.waiting.push(resolve), 'the queue of waiting reads overflowed'));
  }

  private admit(): void {
    for (let count = 0; count < TAILS_PER_TURN; count++) this.waiting.shift()?.();
    if (this.waiting.length > 0) setImmediate(() => this.admit());
  }

  /** Runs one tail. `key` is equal only for filters that select the same. */
  async with(stream: Stream, key: string, filter: Filter, run: (fanOut: FanOut) => Promise<void>): Promise<void> {
    const ofStream = this.fanOuts.get(stream) ?? new Map<string, FanOut>();
    const fanOut = ofStream.get(key) ?? new FanOut(stream, filter, (forget) => this.keep(forget));
    this.fanOuts.set(stream, ofStream.set(key, fanOut));
    fanOut.tails++;
    try {
      await run(fanOut);
    } finally {
      if (--fanOut.tails === 0) ofStream.delete(key);
      if (ofStream.size === 0) this.fanOuts.delete(stream);
      if (this.fanOuts.size === 0) this.kept.length = 0;
    }
  }

  private keep(forget: () => void): void {
    if (this.kept.push(forget) > LIMITS.sharedTailSteps) this.kept.shift()?.();
  }
}

/** The latest steps of the tails that have one filter on one stream. Each tail keeps its own cursor. */
export class FanOut {
  tails = 0;
  private readonly stream: Stream;
  private readonly filter: Filter;
  private readonly keep: (forget: () => void) => void;
  /** By their first record. */
  private readonly steps = new Map<LogIndex, Promise<TailStep | undefined>>();
  /** Where the last step ended that reached the end of the log, and when. */
  private head = { index: 0, atMs: 0 };

  constructor(stream: Stream, filter: Filter, keep: FanOut['keep']) {
    this.stream = stream;
    this.filter = filter;
    this.keep = keep;
  }

  get isWorthwhile(): boolean {
    return this.tails >= TAILS_MIN;
  }

  /** The step that begins with a committed record. Undefined where the tail has to read that by itself. */
  stepFrom(from: LogIndex, reader: Reader): Promise<TailStep | undefined> {
    const step = this.steps.get(from) ?? this.make(from, reader);
    this.steps.set(from, step);
    return step;
  }

  private async make(from: LogIndex, reader: Reader): Promise<TailStep | undefined> {
    const pauseMs = this.head.atMs + this.tails * PAUSE_MS_PER_TAIL - performance.now();
    if (from >= this.head.index && pauseMs > 0) await sleep(pauseMs);
    try {
      return await reader.withRecords(() => this.read(from, reader));
    } catch (error) {
      // The failure may be this reader's alone. Any other one shows again when each tail reads by itself.
      if (error instanceof FlotillaError) return undefined;
      throw error;
    } finally {
      this.keep(() => this.steps.delete(from));
    }
  }

  private async read(from: LogIndex, reader: Reader): Promise<TailStep | undefined> {
    const { group } = this.stream;
    // It ends where another step begins, so that tails which began at different records come together.
    const starts = [...this.steps.keys(), this.head.index].filter((start) => start > from);
    const end = Math.min(group.commitIndex + 1, ...starts);
    const records = await group.read(from, logIndex(end - 1), LIMITS.readResponseBytes);
    const recordBytes = records.reduce((sum, record) => sum + plainSizeOf(record), 0);
    const count = records.reduce((sum, { eventCount }) => sum + eventCount, 0);
    if (recordBytes > 2 * LIMITS.readResponseBytes || count > LIMITS.sharedTailEvents) return undefined;
    reader.hold(recordBytes);
    const next = logIndex(from + records.length);
    if (starts.length === 0 && next === end) this.head = { index: next, atMs: performance.now() };
    const found = { kind: 'records', records, through: logIndex(next - 1) } as const;
    const events = await runSliced(reader, selected(found, this.filter, 0));
    const bytes = events.reduce((sum, event) => sum + sizeOf(event), 0);
    // A record has each namespace and type once, and a message has them for each event.
    return bytes > 2 * LIMITS.readResponseBytes ? undefined : { events, bytes, next };
  }
}
