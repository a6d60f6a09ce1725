import { FlotillaError, LIMITS, type Work } from '../../base/index.js';
import type { Clock, Timer } from '../../raft-group/index.js';
import { isDiskFull } from '../disk/index.js';

/** The event loop is held this long at a time … */
const SLICE_MS = 6;
/** … and left alone this many times as long, while there is something else to do. */
const BUSY_REST_RATIO = 4;
/** A slice that took longer has waited for the disk, and has not held the event loop. */
const SLICE_MS_MAX = 10 * SLICE_MS;

/** Cuts long work into slices, so that what producers and consumers wait for goes on between them. */
export class Pace {
  private readonly clock: Clock;
  private readonly isBusy: () => boolean;
  private readonly mayGoOn: () => boolean;
  private sinceMs: number;
  private cancelled = false;
  private endRest: () => void = () => undefined;

  constructor(clock: Clock, isBusy: () => boolean, mayGoOn: () => boolean = () => true) {
    this.clock = clock;
    this.isBusy = isBusy;
    this.mayGoOn = mayGoOn;
    this.sinceMs = clock.nowMs();
  }

  /** Whether the slice is used up: await {@link rest}. */
  get isDue(): boolean {
    return this.cancelled || this.clock.nowMs() - this.sinceMs >= SLICE_MS;
  }

  /** Rejects with CANCELLED where the work is to end here. */
  async rest(): Promise<void> {
    this.requireWanted();
    const workedMs = Math.min(this.clock.nowMs() - this.sinceMs, SLICE_MS_MAX);
    await new Promise<void>((resolve) => {
      this.endRest = resolve;
      if (this.isBusy()) this.clock.after(workedMs * BUSY_REST_RATIO, resolve);
      else this.clock.soon(resolve);
    });
    this.restart();
    this.requireWanted();
  }

  /** Does work to its end, with rests where they are due. */
  async run<Result>(work: Work<Result>): Promise<Result> {
    for (;;) {
      const step = work.next();
      if (step.done === true) return step.value;
      if (this.isDue) await this.rest();
    }
  }

  /** This rest or the next one rejects with CANCELLED: all writes of a node may wait for that. */
  cancel(): void {
    this.cancelled = true;
    this.endRest();
  }

  /** Begins a slice: what was waited for until now was other work. */
  restart(): void {
    this.sinceMs = this.clock.nowMs();
  }

  private requireWanted(): void {
    if (this.cancelled || !this.mayGoOn()) throw new FlotillaError('CANCELLED', 'the work is not wanted any more');
  }
}

/** While something was written or read within this time, an index is made slowly. */
const BUSY_MS = 200;

/** A sealed segment that may lack its index. */
export interface Indexable {
  /**
   * Makes the index where there is none that fits. Rejects with a FlotillaError where that can't be, with another error
   * where the disk fails.
   */
  ensureIndex(pace: Pace): Promise<void>;
}

/**
 * Makes the indexes of a node's sealed segments in the background, one at a time, the one that was asked for last
 * first: its records are still in memory. An index may be as large as its segment, and no read depends on it: while the
 * disk is short of space none is made.
 */
export class NamespaceIndexer {
  private readonly clock: Clock;
  private readonly onFailure: (error: unknown) => void;
  private readonly isDiskOk: () => boolean;
  private readonly waiting = new Set<Indexable>();
  /** Segments that callers wait for, and these callers. */
  private readonly awaited = new Map<Indexable, (() => void)[]>();
  private working: Promise<void> | undefined;
  private pace: Pace | undefined;
  private lastUseMs = Number.NEGATIVE_INFINITY;
  private stopped = false;
  private roomTimer: Timer | undefined;
  private wake: () => void = () => undefined;

  constructor(clock: Clock, onFailure: (error: unknown) => void, isDiskOk: () => boolean = () => true) {
    this.clock = clock;
    this.onFailure = onFailure;
    this.isDiskOk = isDiskOk;
  }

  /** A write or a read that a caller waits for was under way. */
  noteUse(): void {
    this.lastUseMs = this.clock.nowMs();
  }

  want(segment: Indexable): void {
    if (this.stopped) return;
    this.waiting.delete(segment);
    this.waiting.add(segment);
    this.working ??= this.work();
  }

  /**
   * Makes this index next, and without rests. Resolves when that was tried, and at once where it can't be: the caller
   * looks whether the index is there.
   */
  async hurry(segment: Indexable): Promise<void> {
    if (this.stopped || this.roomTimer !== undefined || !this.isDiskOk()) return;
    const callers = this.awaited.get(segment) ?? [];
    this.awaited.set(segment, callers);
    this.want(segment);
    await new Promise<void>((resolve) => callers.push(resolve));
  }

  /** The segment is about to go. */
  forget(segment: Indexable): void {
    this.waiting.delete(segment);
    this.release([segment]);
  }

  async stop(): Promise<void> {
    this.stopped = true;
    this.waiting.clear();
    this.pace?.cancel();
    this.roomTimer?.cancel();
    this.wake();
    this.release(this.awaited.keys());
    await this.working;
  }

  private async work(): Promise<void> {
    await new Promise<void>((resolve) => this.clock.soon(resolve));
    for (let segment = this.takeNewest(); segment !== undefined; segment = this.takeNewest()) {
      const isDone = this.isDiskOk() && (await this.make(segment));
      this.release(isDone ? [segment] : this.awaited.keys());
      if (isDone) continue;
      if (this.stopped) break;
      this.waiting.add(segment);
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        this.roomTimer = this.clock.after(LIMITS.spaceCheckMs, resolve);
      });
      this.roomTimer = undefined;
    }
    this.working = undefined;
  }

  /** False where it is to be tried again when there is space. */
  private async make(segment: Indexable): Promise<boolean> {
    const isBusy = (): boolean => this.awaited.size === 0 && this.clock.nowMs() - this.lastUseMs < BUSY_MS;
    this.pace = new Pace(this.clock, isBusy, this.isDiskOk);
    try {
      await segment.ensureIndex(this.pace);
    } catch (error) {
      if (isDiskFull(error) || !this.isDiskOk()) return false;
      // What can't be indexed is read record by record, and the read that meets the damage reports it.
      if (!(error instanceof FlotillaError)) this.onFailure(error);
    }
    return true;
  }

  private release(segments: Iterable<Indexable>): void {
    for (const segment of segments) {
      for (const resolve of this.awaited.get(segment) ?? []) resolve();
      this.awaited.delete(segment);
    }
  }

  /** Those that callers wait for come first. */
  private takeNewest(): Indexable | undefined {
    const [newest = [...this.waiting].at(-1)] = this.awaited.keys();
    if (newest !== undefined) this.waiting.delete(newest);
    return newest;
  }
}
