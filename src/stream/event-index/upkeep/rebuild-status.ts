import type { Waiter } from '../../../async/index.js';
import { LIMITS } from '../../../base/index.js';
import type { Clock } from '../../../raft-group/index.js';
import { IndexFault } from '../tree/folder.js';
import type { Rewrite } from '../tree/index-tree.js';
import { BuildProgress } from './build-progress.js';
import { type AwaitedIndex, IndexWaits, type Leadership } from './index-waits.js';
import type { Rebuilder } from './rebuild.js';

export type RebuildKind = 'repair' | 'conversion';

export interface RebuildObserver {
  /** Called when one file is corrupt and will be rebuilt. */
  fileCorrupt?(reason: string): void;
  /** Called periodically during a repair or a conversion, and with 0 at its end. */
  rebuilding?(kind: RebuildKind, remainingEvents: number, progress?: string): void;
  /** Called when the index temporarily cannot be updated. */
  paused(reason: string): void;
}

interface Measured {
  readonly progress: BuildProgress;
  remainingEvents: number;
  reportedMs: number;
}

const REPORT_MS = 10_000;
/** Further repairs in a row are delayed, because a failing disk may corrupt every rebuilt file. */
const PROMPT_REPAIRS = 8;
const REPAIR_PAUSE_MS_MAX = 60_000;

/** Retries and reports the work of an index's {@link Rebuilder}, and holds the queries that need a corrupt block. */
export class RebuildStatus implements AwaitedIndex {
  /** Undefined while the index is closed. */
  rebuilder: Rebuilder | undefined;
  private readonly clock: Clock;
  private readonly observer: RebuildObserver | undefined;
  private readonly hasIndexFailed: () => boolean;
  private readonly waits: IndexWaits;
  private readonly measured = new Map<RebuildKind, Measured>();
  /** Why the work is delayed. */
  private failure: string | undefined;
  private retryMs = Number.NEGATIVE_INFINITY;
  private readonly recent = { faults: 0, lastMs: 0 };

  constructor(group: Leadership, clock: Clock, observer: RebuildObserver | undefined, hasIndexFailed: () => boolean) {
    this.hasIndexFailed = hasIndexFailed;
    this.clock = clock;
    this.observer = observer;
    this.waits = new IndexWaits(this, group, clock);
  }

  get isDue(): boolean {
    return this.rebuilder?.isDue === true && this.clock.nowMs() >= this.retryMs;
  }

  get isUnfinished(): boolean {
    return this.measured.size > 0;
  }

  get isRepairing(): boolean {
    return this.rebuilder?.isRepairing === true;
  }

  /** Whether queries that need a corrupt block must scan the log, because its repair is delayed. */
  get isStalled(): boolean {
    return this.isRepairing && (this.failure !== undefined || this.hasIndexFailed());
  }

  /** Returns false if only a rebuild of the whole index can fix the fault. */
  accepts({ file, message }: IndexFault): boolean {
    const outcome = this.rebuilder?.noteCorrupt(file);
    if (outcome !== 'new') return outcome === 'known';
    const { recent } = this;
    const nowMs = this.clock.nowMs();
    recent.faults =
      nowMs - recent.lastMs > 2 * REPAIR_PAUSE_MS_MAX ? 1 : recent.faults + Number(!this.measured.has('repair'));
    recent.lastMs = nowMs;
    this.retryMs = nowMs + Math.min(REPAIR_PAUSE_MS_MAX, (recent.faults - PROMPT_REPAIRS) * LIMITS.indexRetryMs);
    this.failure = this.retryMs > nowMs ? message : undefined;
    this.observer?.fileCorrupt?.(message);
    this.update();
    return true;
  }

  /** A failed write delays only the rebuild, not the indexing of new records. */
  async step(rewrite: Rewrite): Promise<void> {
    try {
      this.update();
      await this.rebuilder?.step(rewrite);
      this.failure = undefined;
    } catch (error) {
      if (!(error instanceof IndexFault) || error.kind === 'corrupt') throw error;
      if (rewrite.signal.aborted) return;
      if (this.failure === undefined) this.observer?.paused(error.message);
      this.failure = error.message;
      this.retryMs = this.clock.nowMs() + LIMITS.indexRetryMs;
    } finally {
      this.update();
    }
  }

  /** Resolves when no repair is running. Rejects like `IndexWaits.until`. */
  repaired(waiter: Waiter): Promise<void> {
    return this.waits.until(0, waiter);
  }

  get isBuilding(): boolean {
    return this.isRepairing;
  }

  mustWait(): boolean {
    return this.isRepairing && !this.isStalled;
  }

  buildTimes(): { ageMs: number; leftMs: number | undefined } | undefined {
    const repair = this.measured.get('repair');
    if (repair === undefined) return undefined;
    const nowMs = this.clock.nowMs();
    return {
      ageMs: nowMs - repair.progress.startedMs,
      leftMs: repair.progress.durationMs(repair.remainingEvents, nowMs),
    };
  }

  get progress(): string {
    return `repairing a file, ${this.describe(this.measured.get('repair'))}`;
  }

  /** Call periodically. */
  update(): void {
    const { rebuilder } = this;
    if (rebuilder === undefined) this.measured.clear();
    else {
      this.measure('repair', rebuilder.unrepairedEvents);
      this.measure('conversion', rebuilder.unconvertedEvents);
    }
    this.waits.check();
  }

  private measure(kind: RebuildKind, remainingEvents: number): void {
    const { measured, observer } = this;
    if (remainingEvents === 0) {
      if (measured.delete(kind)) observer?.rebuilding?.(kind, 0);
      return;
    }
    const nowMs = this.clock.nowMs();
    const own = measured.get(kind) ?? {
      progress: new BuildProgress(nowMs),
      remainingEvents,
      reportedMs: Number.NEGATIVE_INFINITY,
    };
    measured.set(kind, own);
    own.progress.add(Math.max(0, own.remainingEvents - remainingEvents));
    own.remainingEvents = remainingEvents;
    if (nowMs - own.reportedMs < REPORT_MS) return;
    own.reportedMs = nowMs;
    observer?.rebuilding?.(kind, remainingEvents, this.describe(own));
  }

  private describe(measured: Measured | undefined): string {
    // The count stays at 1 during the last merge, whose duration the rate of indexing does not predict.
    if (measured?.remainingEvents === 1 && this.failure === undefined) return '99% done, writing the final files';
    return measured?.progress.describe(measured.remainingEvents, this.clock.nowMs(), this.failure) ?? 'done';
  }
}
