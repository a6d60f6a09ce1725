import { LIMITS } from '../../../base/index.ts';
import type { Event } from '../../../event/index.ts';
import type { Timer } from '../../../raft-group/index.ts';
import {
  type CounterRange,
  isQueueName,
  type NamespaceCursor,
  queueName,
} from '../../../state-machines/stream/index.ts';
import { OVERHEAD_BYTES } from '../base/group-share.ts';
import { EventCopier, type OpenEvent } from '../base/open-event.ts';
import type { Note } from '../base/progress-committer.ts';
import { type Queue, queueOf } from '../dispatch/queue.ts';
import type { Level } from '../dispatch/turns.ts';
import { CROWDED_EVENTS, QueueWindows } from './queue-windows.ts';
import type { Admission, GroupReadAheadOptions } from './read-ahead.ts';
import { Recall, type RecallOptions } from './recall.ts';

export interface DeferredQueuesOptions
  extends GroupReadAheadOptions,
    Pick<RecallOptions, 'turns' | 'keys' | 'isFeedWaiting'> {
  /** Has the counters of the jobs that have failed, or were in flight when reading started. */
  readonly histories: ReadonlyMap<number, unknown>;
  readonly wake: () => void;
}

/** Unless a consumer is idle, a stopped feed waits for room for this many queues, so that it seldom reads again. */
const RESUMING_QUEUES = 256;
/** Other consumer groups free their part of the node's budget without a notice. */
const RECHECK_MS = 1000;

/**
 * Leaves the backlog of large queues in the log, behind cursors like those of deferred keys. The events of a queue
 * settle in any order, so its cursor moves when they are *recalled* to memory. They are ordinary unsettled events from
 * then on.
 */
export class DeferredQueues {
  /** The number of deferred queues. */
  size = 0;
  /** Set while the feed has stopped before a job, because there is no room for its queue or for a cursor. */
  hasTooManyTenants = false;
  private readonly options: DeferredQueuesOptions;
  private readonly copier = new EventCopier();
  /** By priority, the hungry queues that have yet to be served, with the lowest cursor last. */
  private readonly waves = new Map<Level, Queue[]>();
  /** The queues that have missed a turn, and for whose next job there was no room. */
  private readonly refused = new Set<Queue>();
  private trimmedMs = Number.NEGATIVE_INFINITY;
  private timer: Timer | undefined;
  /** The earliest time to search the rate windows for room again. That visits all of them. */
  private forgetsRatesMs = Number.NEGATIVE_INFINITY;
  private wakeMs = 0;

  constructor(options: DeferredQueuesOptions) {
    const { group, turns } = options;
    this.options = options;
    for (const [name, next] of group.deferred ?? []) {
      if (!isQueueName(name)) continue;
      turns.restore(name, next, this.pinnedThrough);
      this.size++;
    }
  }

  /** No queue can be deferred up to this counter, because later events of it may be settled or in flight. */
  get pinnedThrough(): number {
    const { group, carried } = this.options;
    return Math.max(group.settled.at(-1)?.[1] ?? group.position, carried.lastKey);
  }

  /** The cursor of an event's queue, or infinity. */
  nextFor(event: Event): number {
    if (this.size === 0) return Number.POSITIVE_INFINITY;
    const { turns } = this.options;
    return turns.find(turns.classifier.queueOf(event))?.next ?? Number.POSITIVE_INFINITY;
  }

  /** Whether a job that might start is left in the log, because there is no room for it or for its queue. */
  get isAtLimit(): boolean {
    if (this.hasTooManyTenants || this.refused.size > 0) return true;
    return this.options.turns.levels.some(({ dry }) => dry.size > 0) && !this.wantsRecall;
  }

  letsFeedRead(): boolean {
    if (!this.hasTooManyTenants) return true;
    const { dispatcher, clock } = this.options;
    if (clock.nowMs() >= this.forgetsRatesMs) {
      this.forgetsRatesMs = clock.nowMs() + RECHECK_MS;
      dispatcher.rates.forgetUnused();
    }
    const spare = dispatcher.isStarved ? 0 : RESUMING_QUEUES;
    if (this.hasRoomForQueue(spare) && this.hasRoomForJob(spare, this.windows())) return true;
    this.wakeAfter(RECHECK_MS);
    return false;
  }

  /** `spare` is the number of further queues for which there must be room, here and in the next method. */
  private hasRoomForQueue(spare: number): boolean {
    const { memory, dispatcher } = this.options;
    const rateLimited = dispatcher.rates.tenantCount;
    if (rateLimited >= LIMITS.rateLimitedTenants) return false;
    return memory.overheadRoom(rateLimited * OVERHEAD_BYTES.rateWindow) > spare * OVERHEAD_BYTES.queue;
  }

  /** Whether the job of a queue without a cursor can be either left in the log or kept in memory. */
  private hasRoomForJob(spare: number, windows: QueueWindows): boolean {
    return LIMITS.deferredQueues - this.size > spare || windows.freeBytes > spare * OVERHEAD_BYTES.queue;
  }

  admission(): Admission {
    const { turns, histories } = this.options;
    const windows = this.windows();
    const { pinnedThrough } = this;
    const deferred: Queue[] = [];
    const deferredFailed: CounterRange[] = [];
    this.hasTooManyTenants = false;
    const skip = (event: Event, queue = turns.find(turns.classifier.queueOf(event))): void => {
      const { counter } = event.id;
      queue?.extendTo(counter);
      if (histories.size > 0 && histories.has(counter)) deferredFailed.push([counter, counter]);
    };
    const admit: Admission['admit'] = (event) => {
      const { counter } = event.id;
      const place = turns.classifier.queueOf(event);
      let queue = turns.find(place);
      const isUndecided = queue?.next === undefined && counter > pinnedThrough;
      if (isUndecided && !((queue !== undefined || this.hasRoomForQueue(0)) && this.hasRoomForJob(0, windows))) {
        this.hasTooManyTenants = true;
        return 'later';
      }
      queue ??= turns.require(place);
      // Without a free cursor, a queue can exceed its window.
      if (isUndecided && this.size < LIMITS.deferredQueues && !windows.admits(queue)) {
        this.defer(queue, counter);
        queue.refillAt = windows.refillAt(queue);
        deferred.push(queue);
      }
      if (queue.next !== undefined && counter >= queue.next) {
        skip(event, queue);
        return undefined;
      }
      const open = this.copier.copy(event);
      queue.extendTo(counter);
      turns.enterAhead(open, queue);
      if (counter <= pinnedThrough) queue.pin(open);
      windows.admitted(queue, open.weight);
      return open;
    };
    const finish = (): Note => {
      for (const queue of deferred) turns.offer(queue);
      return { cursors: this.cursorsOf(deferred), deferredFailed };
    };
    return { admit, skip, finish };
  }

  windows(): QueueWindows {
    return new QueueWindows(this.options.turns, this.options.memory, this.options.backoffs);
  }

  /** Whether {@link recall} has something to do. */
  get wantsRecall(): boolean {
    const { turns, memory, wake } = this.options;
    const priority = turns.levels.findIndex(({ hungry }) => hungry.size > 0);
    if (priority === -1) return false;
    // This also asks to be woken when other consumer groups free memory.
    return memory.allows('ahead', wake) || this.windows().admitsFirst(priority);
  }

  /** The queues that have missed a turn because their windows are full of events that wait for their keys. */
  blocked(): Queue[] {
    const windows = this.windows();
    const dry = this.options.turns.levels.flatMap(({ hungry }) => [...hungry].filter((each) => each.hasMissedTurn));
    return dry.filter((queue) => queue.blockedCount > 0 && !windows.admits(queue));
  }

  /** The queues that take more than a crowded window, although none of their jobs could start. */
  crowding(): Queue[] {
    const isCrowding = (queue: Queue): boolean => queue.readyCount === 0 && queue.blockedCount > CROWDED_EVENTS;
    return this.options.turns.levels.flatMap(({ queues }) => [...queues].filter(isCrowding));
  }

  /** The result must be committed, then added to the lanes, and its queues passed to `Turns.recalled`. */
  async recall(windows: QueueWindows, read: Pick<RecallOptions, 'through' | 'firstCounter'>): Promise<Recall> {
    const recall = new Recall({ ...this.options, ...read, windows });
    while (!recall.isOver) {
      const queue = this.nextHungry(windows);
      if (queue === undefined) break;
      await recall.read(queue, this.waves.get(this.options.turns.levelOf(queue)) ?? []);
    }
    for (const queue of recall.moved) {
      this.options.turns.recalling(queue);
      this.refused.delete(queue);
      queue.refillAt = windows.refillAt(queue);
      if (queue.next === undefined) this.size--;
    }
    return recall;
  }

  cursorsOf(queues: Iterable<Queue>): NamespaceCursor[] {
    return Array.from(queues, ({ priority, tenant, next = 0 }) => [queueName(priority, tenant.hash), next]);
  }

  /** Whether the memory is crowded while a queue needs events. */
  get wantsTrim(): boolean {
    const { turns, clock } = this.options;
    if (turns.levels.every(({ hungry }) => hungry.size === 0) || !this.windows().isCrowded) return false;
    const leftMs = this.trimmedMs + LIMITS.groupDeferMs - clock.nowMs();
    if (leftMs > 0) this.wakeAfter(leftMs);
    return leftMs <= 0;
  }

  /** Moves back the cursors of the queues that exceed an equal share, deferring them if necessary. */
  trim(): void {
    const { turns, clock, progress, owner } = this.options;
    this.trimmedMs = clock.nowMs();
    const share = this.windows().total / turns.levels.reduce((sum, { queues }) => sum + queues.size, 0);
    const urgent = turns.levels.findIndex(({ hungry }) => hungry.size > 0);
    const evicted = new Set<OpenEvent>();
    const pins = new Map<Queue, number>();
    for (const [queue, events] of aheadByQueue(owner.inMemory())) {
      if (queue.next === undefined && this.size >= LIMITS.deferredQueues) continue;
      const isThrottled = queue.tenant.limitedBy === 'rateLimit';
      // A queue that could start a job keeps one, unless a more urgent queue needs the memory.
      const keptMin = isThrottled || queue.priority > urgent ? 0 : 1;
      let count = queue.aheadCount;
      let bytes = queue.aheadBytes;
      for (const open of events) {
        if (open.counter <= queue.pinned || count <= keptMin || bytes <= (isThrottled ? 0 : share)) break;
        [count, bytes] = [count - 1, bytes - open.weight];
        evicted.add(open);
        pins.set(queue, queue.pinned);
        this.defer(queue, open.counter);
        queue.refillAt = Math.floor(count / 2);
      }
    }
    if (evicted.size === 0) return;
    progress.note({ cursors: this.cursorsOf(pins.keys()) });
    owner.drop((open) => evicted.has(open), false);
    // Closing pins an event, but these are not settled.
    for (const [queue, pinned] of pins) queue.pinned = pinned;
  }

  stop(): void {
    this.timer?.cancel();
  }

  private defer(queue: Queue, next: number): void {
    if (queue.next === undefined) this.size++;
    queue.deferAt(next);
  }

  /** A wave serves each hungry queue once, in the order of the log, so none can be starved by another. */
  private nextHungry(windows: QueueWindows): Queue | undefined {
    for (const [priority, level] of this.options.turns.levels.entries()) {
      const { hungry, dry } = level;
      while (hungry.size > 0) {
        if (!windows.admitsFirst(priority)) return undefined;
        let wave = this.waves.get(level) ?? [];
        if (wave.length === 0) wave = [...hungry].sort((one, other) => (other.next ?? 0) - (one.next ?? 0));
        this.waves.set(level, wave);
        const queue = wave.pop();
        if (queue === undefined || !hungry.delete(queue)) continue;
        const isLow = queue.hasMissedTurn || queue.aheadCount <= queue.refillAt;
        const isThrottled = queue.tenant.limitedBy === 'rateLimit';
        if (queue.next !== undefined && isLow && !isThrottled) {
          if (windows.admits(queue)) return queue;
          if (queue.hasMissedTurn) this.refuse(queue);
        }
        if (!queue.hasDue) dry.delete(queue);
      }
    }
    return undefined;
  }

  private refuse(queue: Queue): void {
    this.refused.add(queue);
    this.wakeAfter(RECHECK_MS);
  }

  /** Puts the refused queues back in line if there is room now. */
  recheck(): void {
    const windows = this.windows();
    for (const queue of this.refused)
      if (windows.admits(queue)) {
        this.refused.delete(queue);
        this.options.turns.offer(queue);
        this.options.runner.plan();
      } else this.wakeAfter(RECHECK_MS);
  }

  private wakeAfter(delayMs: number): void {
    const atMs = this.options.clock.nowMs() + delayMs;
    if (this.timer !== undefined && this.wakeMs <= atMs) return;
    this.timer?.cancel();
    this.wakeMs = atMs;
    this.timer = this.options.clock.after(delayMs, () => {
      this.timer = undefined;
      this.recheck();
      this.options.wake();
    });
  }
}

/** Returns the events that were read ahead for each queue, newest first. Pins those that were delivered before. */
function aheadByQueue(inMemory: Iterable<OpenEvent>): Map<Queue, OpenEvent[]> {
  const byQueue = new Map<Queue, OpenEvent[]>();
  for (const open of new Set(inMemory)) {
    const queue = queueOf(open);
    if (open.history !== undefined) queue.pin(open);
    else if (open.isAhead && open.copies === undefined) byQueue.getOrInsert(queue, []).push(open);
  }
  for (const events of byQueue.values()) events.sort((one, other) => other.counter - one.counter);
  return byQueue;
}
