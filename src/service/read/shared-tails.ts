import { setTimeout as sleep } from 'node:timers/promises';
import { runSliced } from '../../async/index.js';
import { assert, BoundedQueue, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.js';
import { type Event, sizeOf } from '../../event/index.js';
import { type Stream, selected } from '../../stream/index.js';
import { type Filter, plainSizeOf } from '../../wire/index.js';
import type { Reader } from './read-resources.js';

/** The matching events of consecutive records. All tails get the same array, so a transport can encode it once. */
export interface TailStep {
  readonly events: readonly Event[];
  readonly bytes: number;
  /** The index of the record after this step. */
  readonly next: LogIndex;
}

/** The minimum number of tails for sharing. Below it, each tail reads independently. */
const TAILS_MIN = 8;
const TAILS_PER_ITERATION = 8;
/** The minimum interval between steps, per tail. Writing to every socket on every commit would starve producers. */
const PAUSE_MS_PER_TAIL = 0.4;

/** Groups a node's caught-up tails by filter, so that tails with the same filter share one read of the log. */
export class SharedTails {
  private readonly fanOuts = new Map<Stream, Map<string, FanOut>>();
  /** An eviction callback for each cached step, oldest first. */
  private readonly kept: (() => void)[] = [];
  private readonly waiting = new BoundedQueue<() => void>(LIMITS.openReads);

  /**
   * Resolves when a tail may send a step. All tails wake at once and their socket writes cannot be timed here, so only
   * a few proceed per event loop iteration to keep producer latency low.
   */
  turn(): Promise<void> {
    if (this.waiting.length === 0) setImmediate(() => this.admit());
    return new Promise((resolve) => assert(this.waiting.push(resolve), 'the queue of waiting reads overflowed'));
  }

  private admit(): void {
    for (let count = 0; count < TAILS_PER_ITERATION; count++) this.waiting.shift()?.();
    if (this.waiting.length > 0) setImmediate(() => this.admit());
  }

  /** Runs one tail. Filters with the same `key` must select the same events. */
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

/** Caches recent steps for the tails that share a filter on a stream. Each tail keeps its own cursor. */
export class FanOut {
  tails = 0;
  private readonly stream: Stream;
  private readonly filter: Filter;
  private readonly keep: (forget: () => void) => void;
  /** Keyed by the index of their first record. */
  private readonly steps = new Map<LogIndex, Promise<TailStep | undefined>>();
  /** The end index and time of the last step that reached the end of the log. */
  private head = { index: 0, atMs: 0 };
  /** The stream's last erasure when the cached steps were started. */
  private erasureIndex = 0;

  constructor(stream: Stream, filter: Filter, keep: FanOut['keep']) {
    this.stream = stream;
    this.filter = filter;
    this.keep = keep;
  }

  get isWorthwhile(): boolean {
    return this.tails >= TAILS_MIN;
  }

  /** Returns the step that starts at a committed record, or undefined if the tail must read it independently. */
  stepFrom(from: LogIndex, reader: Reader): Promise<TailStep | undefined> {
    const { erasureIndex } = this.stream.state;
    if (erasureIndex !== this.erasureIndex) this.steps.clear();
    this.erasureIndex = erasureIndex;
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
      // The failure may be specific to this reader. If not, it recurs when each tail reads independently.
      if (error instanceof FlotillaError) return undefined;
      throw error;
    } finally {
      this.keep(() => this.steps.delete(from));
    }
  }

  private async read(from: LogIndex, reader: Reader): Promise<TailStep | undefined> {
    const { group } = this.stream;
    // End where another step starts, so that tails that started at different records converge.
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
    // A message can outgrow its records, because it repeats the namespace and type for every event.
    return bytes > 2 * LIMITS.readResponseBytes ? undefined : { events, bytes, next };
  }
}
