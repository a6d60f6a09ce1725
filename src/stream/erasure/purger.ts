import { FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import type { Timer } from '../../raft-group/index.ts';
import type { CounterRange } from '../../state-machines/stream/index.ts';
import type { PurgePacing, StoredPurge } from '../base/ports.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import type { EventIndex } from '../event-index/index.ts';
import { BlankCheck } from './blank-check.ts';
import { findErasedLinks } from './erased-links.ts';
import type { HiddenEvents } from './hidden-events.ts';
import { recordPurgeOf } from './purged-record.ts';

/** The progress of one replica's purge. Each index refers to an erasure record, or is 0. */
export interface PurgeProgress {
  readonly hiddenThrough: LogIndex;
  readonly purgedThrough: LogIndex;
  /** The log bytes that the running purge has read or rewritten. */
  readonly processedBytes: number;
  /** The time until a purge that waits for further erasures starts, or 0. */
  readonly startsInMs: number;
  /** The retained events that a faulty purge has removed from this replica. */
  readonly lost: readonly CounterRange[];
  /** For how long a purge has been due in this process, or 0 if none is. */
  readonly pendingMs: number;
  /** Why the last attempt failed. Empty if it succeeded. */
  readonly problem: string;
}

/** Removes erased events from this replica's files in the background, and retries until that succeeds. */
export class Purger {
  private readonly options: StreamOptions;
  private readonly hidden: HiddenEvents;
  private readonly index: EventIndex;
  private readonly blanks: BlankCheck;
  /** Set from the moment that a purge is scheduled until it has finished. */
  private isBusy = false;
  private isStopped = false;
  private timer: Timer | undefined;
  private wake: () => void = () => undefined;
  /** When the pending purge is or was due, on the monotonic clock. */
  private dueMs: number | undefined;
  private processedBytes = 0;
  private problem = '';

  constructor(options: StreamOptions, hidden: HiddenEvents, index: EventIndex) {
    this.options = options;
    this.hidden = hidden;
    this.index = index;
    this.blanks = new BlankCheck(options.group, options.budget.slices);
    options.stored.purge?.auditWith({
      add: (records) => this.blanks.add(records),
      start: () => void this.checkBlanks().catch((error) => error instanceof FlotillaError || options.onFatal(error)),
    });
  }

  get progress(): PurgeProgress {
    const { group, stored, clock } = this.options;
    const { processedBytes, problem, dueMs } = this;
    const leftMs = dueMs === undefined ? 0 : Math.round(dueMs - clock.nowMs());
    return {
      hiddenThrough: group.state.machine.erasureIndex,
      purgedThrough: stored.purge?.through ?? logIndex(0),
      processedBytes,
      startsInMs: Math.max(0, leftMs),
      lost: this.blanks.lost,
      pendingMs: Math.max(0, -leftMs),
      problem,
    };
  }

  /** Schedules a purge if an erasure was applied. Called frequently. */
  onTurn(): void {
    const { group, stored, clock } = this.options;
    const { purge } = stored;
    if (purge === undefined || this.isStopped) return;
    if (group.state.machine.erasureIndex <= purge.through) return;
    // Loading starts now, so that consumer groups drop the events without waiting for a read.
    if (this.problem === '') void this.hidden.current();
    if (this.isBusy) return;
    this.isBusy = true;
    this.dueMs ??= clock.nowMs();
    const delayMs = this.problem === '' ? LIMITS.purgeDelayMs : LIMITS.purgeRetryMs;
    this.timer = clock.after(delayMs, () => void this.attempt(purge));
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.wake();
  }

  /** Never rejects. */
  private async attempt(stored: StoredPurge): Promise<void> {
    const { streamObserver, onFatal } = this.options;
    this.processedBytes = 0;
    try {
      if (this.problem === '') await this.awaitWindow();
      await this.purge(stored);
      this.problem = '';
      this.dueMs = undefined;
      this.processedBytes = 0;
    } catch (error) {
      if (this.isStopped) return;
      if (!(error instanceof FlotillaError) || error.code === 'INTERNAL') return onFatal(error);
      if (error.message !== this.problem) streamObserver?.erasure?.purgeDelayed(error);
      this.problem = error.message;
    }
    this.isBusy = false;
    this.onTurn();
  }

  /** The window starts at the log time of the oldest erasure, so that restarts cannot postpone a purge forever. */
  private async awaitWindow(): Promise<void> {
    const { clock, purgeDelayMs = 0 } = this.options;
    if (purgeDelayMs <= LIMITS.purgeDelayMs) return;
    await this.hidden.current();
    const leftMs = Math.min(purgeDelayMs, this.hidden.oldestMs + purgeDelayMs - clock.utcMs());
    if (leftMs > 0) this.dueMs = clock.nowMs() + leftMs;
    await this.sleep(leftMs);
  }

  /** The events stay hidden until the last step, so a crash or a failure at any point exposes nothing. */
  private async purge(stored: StoredPurge): Promise<void> {
    const { group, budget, streamObserver } = this.options;
    const erased = await this.hidden.current();
    if (erased === undefined) return;
    const { through } = erased;
    const pacing: PurgePacing = {
      slices: budget.slices,
      step: (run) => budget.purges.run(() => this.pace(0).then(run)),
      pace: (bytes) => this.pace(bytes),
    };
    const links = await findErasedLinks(group.state.machine.links?.extents ?? [], {
      counters: erased.counters,
      purgedThrough: stored.through,
      read: (index) => this.storedRecord(index),
    });
    const hasLinks = (after: number, last: number): boolean => links.overlaps(after + 1, last);
    await stored.purgeLog({ hasLinks, ...recordPurgeOf(erased) }, pacing);
    await this.checkBlanks(stored.through);
    group.evictThrough(through);
    await this.index.purge({ through, counters: [...erased.counters.ranges()] });
    await this.pace(0);
    const isVoter = group.members.isAdmitted && group.membership.voters.includes(group.self);
    for (const path of await stored.deleteCopies(through, isVoter)) streamObserver?.erasure?.copyDeleted(path);
    await this.pace(0);
    await stored.finish(through);
    this.hidden.purged(through);
    streamObserver?.erasure?.purged(through);
  }

  private async storedRecord(index: LogIndex): Promise<LogRecord | undefined> {
    const [record] = await this.options.stored.read(index, index, 1).catch((error: unknown) => {
      if (error instanceof FlotillaError && error.code === 'POSITION_REMOVED') return [];
      throw error;
    });
    await this.pace(record?.bytes.byteLength ?? 0);
    return record;
  }

  /** The replica keeps running, because the same fault may have affected every other copy. */
  private async checkBlanks(after?: LogIndex): Promise<void> {
    const unlisted = await this.blanks.takeUnlisted(after);
    if (unlisted.length > 0) this.options.streamObserver?.erasure?.eventsLost(unlisted);
  }

  private pace(bytes: number): Promise<void> {
    this.processedBytes += bytes;
    return this.sleep((1000 * bytes) / LIMITS.purgeBytesPerSecond);
  }

  private async sleep(durationMs: number): Promise<void> {
    if (durationMs > 0 && !this.isStopped)
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        this.timer = this.options.clock.after(durationMs, resolve);
      });
    if (this.isStopped) throw new FlotillaError('SHUTTING_DOWN', 'the replica has stopped');
  }
}
