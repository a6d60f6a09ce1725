import { Semaphore, type TimeSlices } from '../../async/index.ts';
import { LIMITS, type LogIndex } from '../../base/index.ts';
import { type PackedBody, packBody } from '../../codecs/index.ts';
import type { Event, ScheduleKey } from '../../event/index.ts';
import { dueCopy, isDueNamespace } from '../../event/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import {
  END_OF_SCHEDULE,
  type EncodedScheduleUpdate,
  encodeScheduleUpdate,
  hasRetention,
  NEVER_MS,
  NO_EVENTS,
  type ScheduleUpdate,
} from '../../state-machines/stream/index.ts';
import type { RetentionHold } from '../context/observers.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import { childrenOf } from '../lookup/descendants.ts';
import { DueTimer } from './due-timer.ts';
import { findUnlinkedCopy } from './find-due-copy.ts';
import { PendingEvents, type PendingPage, type PendingSelection, type ScheduleSource } from './pending-events.ts';

type SchedulerOptions = Pick<StreamOptions, 'group' | 'clock' | 'deadlines' | 'budget' | 'streamObserver' | 'onFatal'>;

/** Appends an update and a batch atomically. */
export type AppendUpdate = (update: EncodedScheduleUpdate, body: PackedBody) => Promise<Proposed>;

/** `due`: the event has been released to consumer groups and webhooks. */
export type ScheduledState = 'pending' | 'due' | 'cancelled';

/** Releases and cancels scheduled events on the stream's leader. It holds one deadline and no events. */
export class Scheduler {
  private readonly options: SchedulerOptions;
  private readonly source: ScheduleSource;
  private readonly append: AppendUpdate;
  private readonly onDeparted: (counters: readonly number[]) => void;
  private readonly timer: DueTimer;
  /** Serializes changes, so that each one reads the schedule that the previous one produced. */
  private readonly changes = new Semaphore(1);
  private hold: RetentionHold | undefined;

  /** `onDeparted` gets the counters of events that were released or cancelled. */
  constructor(
    options: SchedulerOptions,
    source: ScheduleSource,
    append: AppendUpdate,
    onDeparted: Scheduler['onDeparted'],
  ) {
    this.onDeparted = onDeparted;
    this.options = options;
    this.source = source;
    this.append = append;
    this.timer = new DueTimer(options, {
      nextDueMs: () => this.nextDueMs,
      release: (reachedMs) => this.changes.run(() => this.releasePage(reachedMs)),
      onPlanned: (waitMs) => {
        // Opening the index can be slow after a restart, so start before the event is due.
        if (waitMs < LIMITS.indexIdleMs) source.index.warmUp();
      },
    });
  }

  /** Call after records were applied or the role changed. */
  onTurn(): void {
    this.timer.plan();
  }

  stop(): void {
    this.timer.stop();
  }

  list(selection: PendingSelection, slices: TimeSlices): Promise<PendingPage> {
    return new PendingEvents(this.source, slices).read(selection);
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

  /** Calls `cancel` with the subset of the keys that are still pending. No event is released until it has finished. */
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

  /** Returns what has become of a scheduled event that is still retained. */
  async stateOf(event: Event, slices: TimeSlices): Promise<ScheduledState> {
    const { deliverAt = 0, timestampMs } = event;
    if (deliverAt <= timestampMs) return 'due';
    if (await new PendingEvents(this.source, slices).has(keyOf(event))) return 'pending';
    const log = { group: this.source.group, index: this.source.index, slices };
    const children = await childrenOf(log, event.id, isDueNamespace);
    return (children[0] ?? (await findUnlinkedCopy(log, event.id, event))) === undefined ? 'cancelled' : 'due';
  }

  /**
   * Returns the first counter that retention must keep: `wanted`, or the counter of the oldest pending event if that is
   * lower.
   */
  async firstToKeep(wanted: number): Promise<number> {
    const oldest = await this.oldestPendingBelow(wanted, (blanks) => this.cancelBlanks(blanks));
    const { ancestry } = this.options.group.state.machine;
    const hold = oldest && { counter: oldest[1], dueMs: oldest[0], events: ancestry.count(oldest[1], wanted - 1) };
    if (hold !== undefined && this.hold === undefined) this.options.streamObserver?.schedule?.holdsRetention(hold);
    this.hold = hold;
    return hold?.counter ?? wanted;
  }

  /** Skips blanks, which stay on the schedule if they were restored without their erasure. */
  async oldestPendingBelow(
    end: number,
    onBlanks?: (blanks: readonly ScheduleKey[]) => Promise<void>,
  ): Promise<ScheduleKey | undefined> {
    const pending = this.pending();
    for await (const keys of pending.below(end)) {
      const isKnown = keys[0]?.[1] === this.hold?.counter;
      const blanks = isKnown ? [] : await pending.leadingBlanks(keys);
      if (blanks.length > 0) await onBlanks?.(blanks);
      if (blanks.length < keys.length) return keys[blanks.length];
    }
    return undefined;
  }

  private cancelBlanks(blanks: readonly ScheduleKey[]): Promise<void> {
    return this.cancelling(blanks, async (keys, through) => {
      if (keys.length > 0) await this.commit({ through, keys }, NO_EVENTS, true);
    });
  }

  /** The pending event that stopped this leader's last retention check, if any. */
  get retentionHold(): RetentionHold | undefined {
    const { group } = this.options;
    return group.role === 'leader' && hasRetention(group.state.machine.settings) ? this.hold : undefined;
  }

  private get nextDueMs(): number {
    const { group } = this.options;
    const { schedule } = group.state.machine;
    return schedule !== undefined && group.isEstablishedLeader ? schedule.next[0] : NEVER_MS;
  }

  private pending(): PendingEvents {
    return new PendingEvents(this.source, this.options.budget.slices);
  }

  private async releasePage(dueByMs: number): Promise<void> {
    const pending = this.pending();
    const { events, next = END_OF_SCHEDULE } = await pending.read({ dueByMs });
    const wasLinked = this.options.group.state.machine.schedule?.linkedFrom !== undefined;
    const cancelledIn = this.options.group.state.machine.groups.scheduledCancellations();
    const copies = events.map((event) => dueCopy(event, cancelledIn(event.id.counter)));
    const body = events.length === 0 ? NO_EVENTS : packBody(copies);
    const update = { through: pending.through, keys: events.map(keyOf), next };
    await this.commit(wasLinked ? update : { startsLinks: true, ...update }, body);
  }

  /** A full disk must not prevent the updates that let retention free space. */
  private async commit(
    update: ScheduleUpdate,
    body: PackedBody,
    freesSpace = this.retentionHold !== undefined,
  ): Promise<void> {
    const { index } = await this.append({ freesSpace, ...encodeScheduleUpdate(update) }, body);
    await this.options.group.state.reachedByProposal(index);
    this.onDeparted(update.keys.map(([, departed]) => departed));
  }
}

function keyOf({ deliverAt = 0, id }: Event): ScheduleKey {
  return [deliverAt, id.counter];
}
