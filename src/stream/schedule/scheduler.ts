import { Semaphore, type TimeSlices } from '../../async/index.js';
import { FlotillaError, LIMITS, type LogIndex } from '../../base/index.js';
import type { Event, ScheduleKey } from '../../event/index.js';
import type { Proposed } from '../../machine/index.js';
import {
  END_OF_SCHEDULE,
  type EncodedScheduleUpdate,
  encodeScheduleUpdate,
  type LogBegin,
  logBeginCommand,
  NEVER_MS,
  NO_EVENTS,
  type ScheduleUpdate,
} from '../../machine/stream/index.js';
import type { Deadline } from '../../raft-group/index.js';
import { type PackedBody, packBody } from '../../wire/index.js';
import type { StreamOptions } from '../stream-group.js';
import { dueCopy } from './due-copies.js';
import { PendingEvents, type PendingPage, type PendingSelection, type ScheduleSource } from './pending-events.js';

type SchedulerOptions = Pick<StreamOptions, 'group' | 'clock' | 'deadlines' | 'budget' | 'streamObserver' | 'onFatal'>;

/** Appends an update and a batch atomically. */
type AppendUpdate = (update: EncodedScheduleUpdate, body: PackedBody) => Promise<Proposed>;

/** Errors that are expected during a leader change. */
const EXPECTED: ReadonlySet<string> = new Set(['NOT_LEADER', 'NOT_READY', 'OUTCOME_UNKNOWN', 'SHUTTING_DOWN']);

/** Releases and cancels scheduled events on the stream's leader. It holds one deadline and no events. */
export class Scheduler {
  private readonly options: SchedulerOptions;
  private readonly source: ScheduleSource;
  private readonly append: AppendUpdate;
  private readonly deadline: Deadline;
  /** Serializes changes, so that each one reads the schedule that the previous one produced. */
  private readonly changes = new Semaphore(1);
  /** The delivery time for which the deadline is set. */
  private plannedMs = NEVER_MS;
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private isReleasing = false;
  private isFailing = false;

  constructor(options: SchedulerOptions, source: ScheduleSource, append: AppendUpdate) {
    this.options = options;
    this.source = source;
    this.append = append;
    this.deadline = options.deadlines.add(() => void this.wake());
  }

  /** Call after records were applied or the role changed. */
  notice(): void {
    const { nextDueMs } = this;
    if (this.isReleasing || nextDueMs >= this.plannedMs) return;
    this.plannedMs = nextDueMs;
    const reachedMs = this.reachedMs();
    const waitMs = reachedMs === undefined ? LIMITS.scheduleIntervalMs : Math.max(0, nextDueMs - reachedMs);
    const { clock } = this.options;
    const wakeMs = clock.nowMs() + (clock.isExact === true ? waitMs : Math.min(waitMs, LIMITS.scheduleClockMs));
    this.deadline.set(Math.max(wakeMs, this.pausedUntilMs));
    // Opening the index can be slow after a restart, so start before the event is due.
    const { index, group } = this.source;
    if (waitMs < LIMITS.indexIdleMs && !index.isOpen) void index.query(group.state.appliedIndex, async () => undefined);
  }

  stop(): void {
    this.deadline.cancel();
  }

  list(selection: PendingSelection, turns: TimeSlices): Promise<PendingPage> {
    return new PendingEvents(this.source, turns).read(selection);
  }

  /** Resolves with true once the cancellation is committed, and with false if the event is not pending. */
  cancel(key: ScheduleKey): Promise<boolean> {
    return this.changes.run(async () => {
      const pending = this.pending();
      if (!(await pending.has(key))) return false;
      await this.commit({ through: pending.through, keys: [key] }, NO_EVENTS);
      return true;
    });
  }

  /** Runs `cancel` with those of the keys that are pending. No event is released until it has finished. */
  cancelling<Result>(
    keys: readonly ScheduleKey[],
    cancel: (pending: readonly ScheduleKey[], through: LogIndex) => Promise<Result>,
  ): Promise<Result> {
    return this.changes.run(async () => {
      const pending = this.pending();
      const found: ScheduleKey[] = [];
      for (const key of keys) if (await pending.has(key)) found.push(key);
      return await cancel(found, pending.through);
    });
  }

  /**
   * Moves the start of the log for retention, and counts the pending events that this removes. Those that are already
   * due, for example after an outage, are released first.
   */
  async removeBefore(begin: LogBegin): Promise<void> {
    const { group, streamObserver } = this.options;
    await this.changes.run(async () => {
      const { term } = group;
      let { count, overdueMs } = await this.survey(begin);
      if (overdueMs > 0) {
        // On a full disk the release fails, and retention must still free space.
        await this.releaseAll(overdueMs).catch((error: unknown) => this.failed(error));
        ({ count } = await this.survey(begin));
      }
      if (group.term !== term) throw new FlotillaError('NOT_LEADER', 'the leader changed during retention');
      await group.execute(logBeginCommand(group.self, begin, count));
      if (count > 0) streamObserver?.schedule?.removed(count, begin.firstCounter);
    });
  }

  /** Counts the pending events before `begin`, and finds their latest delivery time that has already passed. */
  private async survey(begin: LogBegin): Promise<{ count: number; overdueMs: number }> {
    const reachedMs = this.reachedMs() ?? 0;
    let [count, overdueMs] = [0, 0];
    for await (const keys of this.pending().below(begin.firstCounter)) {
      count += keys.length;
      for (const [dueMs] of keys) if (dueMs <= reachedMs) overdueMs = Math.max(overdueMs, dueMs);
    }
    return { count, overdueMs };
  }

  private get nextDueMs(): number {
    const { group } = this.options;
    const { schedule } = group.state.machine;
    return schedule !== undefined && group.isEstablishedLeader ? schedule.next[0] : NEVER_MS;
  }

  /** A time that event timestamps and a majority's clocks have both reached, so one fast clock releases nothing. */
  private reachedMs(): number | undefined {
    const { time } = this.options.group;
    const [agreed, stamp] = [time.now(), time.stamp()];
    return agreed && stamp && Math.floor(Math.min(agreed.earliestMs, stamp.timestampMs));
  }

  private pending(): PendingEvents {
    return new PendingEvents(this.source, this.options.budget.turns);
  }

  private async wake(): Promise<void> {
    const { clock } = this.options;
    this.isReleasing = true;
    this.pausedUntilMs = clock.nowMs() + LIMITS.scheduleIntervalMs;
    try {
      const reachedMs = this.reachedMs() ?? 0;
      while (this.nextDueMs <= reachedMs) await this.changes.run(() => this.releasePage(reachedMs));
      this.isFailing = false;
    } catch (error) {
      this.failed(error);
      this.pausedUntilMs = clock.nowMs() + LIMITS.scheduleRetryMs;
    }
    this.isReleasing = false;
    this.plannedMs = NEVER_MS;
    this.notice();
  }

  private async releaseAll(dueByMs: number): Promise<void> {
    while (this.nextDueMs <= dueByMs) await this.releasePage(dueByMs);
  }

  private async releasePage(dueByMs: number): Promise<void> {
    const pending = this.pending();
    const { events, next = END_OF_SCHEDULE } = await pending.read({ dueByMs });
    const body = events.length === 0 ? NO_EVENTS : packBody(events.map(dueCopy));
    await this.commit({ through: pending.through, keys: events.map(keyOf), next }, body);
  }

  private async commit(update: ScheduleUpdate, body: PackedBody): Promise<void> {
    const { index } = await this.append(encodeScheduleUpdate(update), body);
    await this.options.group.state.reachedByProposal(index);
  }

  private failed(error: unknown): void {
    const { onFatal, streamObserver } = this.options;
    if (!(error instanceof FlotillaError)) onFatal(error);
    else if (!this.isFailing && !EXPECTED.has(error.code)) {
      this.isFailing = true;
      streamObserver?.schedule?.releaseFailed(error);
    }
  }
}

function keyOf({ deliverAt = 0, id }: Event): ScheduleKey {
  return [deliverAt, id.counter];
}
