/**
 * A worker's hold on one run. Every write has the condition that no `began`, `wait`, `end` or `cancel` has followed the
 * claim, and that nothing of the run was erased. So a worker that was paused, replaced or cancelled can write nothing.
 */
import { hasCode } from '../../base/index.ts';
import {
  anyRecord,
  applyMessage,
  type Basis,
  type Began,
  FENCE_TYPES,
  ifRemoved,
  type LoadedRun,
  loadRun,
  MESSAGE_TYPES,
  type NewRunEvent,
  type RunFilter,
  type RunName,
  type RunRecord,
  type RunStore,
  type RunView,
  runEvent,
  runNamespace,
  taskGlobs,
} from '../../tasks/index.ts';
import type { Delivery } from '../consumers/delivery.ts';
import type { AppendOptions } from '../produce/append-options.ts';
import type { Receipt } from '../produce/receipt.ts';
import { conditionOf, type TaskClient } from './client-store.ts';

/** The run was cancelled, erased or claimed by another worker. */
export class Fenced extends Error {
  override readonly name = 'Fenced';
}

export function cancelEvents(runs: readonly RunName[]): NewRunEvent[] {
  return runs.map((run) => runEvent(run, 'cancel', undefined, []));
}

export class Claim {
  readonly view: RunView;
  readonly delivery: Delivery;
  readonly namespace: string;
  private readonly client: TaskClient;
  private readonly store: RunStore;
  /** The view has every message up to this point. */
  private basis: Basis;
  /** The id of this worker's `began`. */
  private claimId: string | undefined;
  /** The cluster's time less `performance.now()`, as of the last write. */
  private clockOffsetMs = Number.NaN;

  constructor(client: TaskClient, store: RunStore, delivery: Delivery, { view, basis }: LoadedRun) {
    this.client = client;
    this.store = store;
    this.delivery = delivery;
    this.view = view;
    this.basis = basis;
    this.namespace = runNamespace(view);
  }

  get hasBegun(): boolean {
    return this.claimId !== undefined;
  }

  /** The cluster's time. It is known only after {@link begin}. */
  nowMs(): number {
    return Math.round(performance.now() + this.clockOffsetMs);
  }

  /** The record as of the last read. It has no field for a cancellation, so it must leave one unread. */
  get record(): RunRecord {
    const { record, cancel } = this.view;
    return { ...record, readThrough: cancel === undefined ? this.basis.endId : record.readThrough };
  }

  event(type: string, value: unknown): NewRunEvent {
    return runEvent(this.view, type, value, this.view.record.tags);
  }

  /** A filter of the run's own events. */
  filter(types: readonly string[]): RunFilter {
    return { glob: [this.namespace], types };
  }

  /** Makes this job the run's owner, and cancels what the last owner has left. */
  async begin(): Promise<void> {
    if (this.hasBegun) return;
    const { view, delivery } = this;
    const { record } = view;
    const job = delivery.event.id;
    if (await this.hasErasedStart()) throw this.fenced();
    if (view.phase === 'waiting' && view.ownerId !== job) record.leftovers = { timerId: view.ownerId };
    // Retention keeps this job and what follows it. Anything that the view has from before must be stored again.
    const isInJob = job === view.recordId && !view.hasMessages && delivery.event.namespace === this.namespace;
    const isKept = view.ownerId === job && (view.phase === 'claimed' || isInJob);
    const began: Began = { job, record: isKept ? undefined : this.record };
    await this.write([this.event('began', began)], [], async (events, options) => {
      const receipt = await this.client.append(events, options);
      this.claimId = receipt.id;
      return receipt;
    });
    record.startedMs ??= this.nowMs();
    await this.cancelTimer();
    const orphans = record.leftovers?.children ?? [];
    if (orphans.length > 0) await this.append(cancelEvents(orphans));
    record.leftovers = undefined;
  }

  /**
   * A replaced timer has an old record. If it became due after retention had deleted the run's end, it would revive the
   * run. So it is cancelled before anything newer is written. If it is due already, its job keeps those later events.
   */
  async cancelTimer(): Promise<void> {
    const timerId = this.view.record.leftovers?.timerId;
    if (timerId === undefined) return;
    await this.client.cancelScheduled(timerId).catch((error: unknown) => {
      if (!hasCode(error, 'NOT_FOUND')) throw error;
    });
  }

  /** Adds the new messages to the view, and returns whether there were any. Throws {@link Fenced}. */
  async refresh(): Promise<boolean> {
    const { store, view } = this;
    const filter = this.filter([...FENCE_TYPES, ...MESSAGE_TYPES, ...(this.hasBegun ? [] : ['step'])]);
    const { events, basis } = await store.read({ ...filter, startAfter: this.basis.endId });
    const messages = events.filter(({ id }) => id !== this.claimId);
    const isLost = messages.some(({ type }) => type !== 'signal' && type !== 'child');
    if (isLost || (basis.erasureGeneration !== this.basis.erasureGeneration && (await this.isErased())))
      throw this.fenced();
    for (const message of messages) applyMessage(view, message);
    this.basis = basis;
    return messages.length > 0;
  }

  private fenced(): Fenced {
    const { id, task } = this.view;
    return new Fenced(`run ${id} of task "${task}" was cancelled, erased or claimed by another worker`);
  }

  /**
   * A start without an id is outside the run's namespace, so the worker takes it from the delivery instead of reading
   * it. A condition notices only erasures after the last read, and this check covers the time before.
   */
  private async hasErasedStart(): Promise<boolean> {
    const { task, id, recordId } = this.view;
    if (recordId !== id) return false;
    // Retention can leave only the due copy of a delayed start.
    return await this.store.read({ glob: taskGlobs(task), startAt: id, endAt: id }).then(
      ({ events }) => events.length === 0,
      ifRemoved(() => false),
    );
  }

  /** A large or busy erasure has several parts. Once one has taken the claim, no condition would notice the others. */
  private async isErased(): Promise<boolean> {
    if (this.hasBegun) {
      const { events } = await this.store.read({ ...this.filter(['began']), backwards: true, limit: 1 });
      if (events[0]?.id !== this.claimId) return true;
    }
    const stored = await loadRun(this.store, this.view);
    return stored?.view.record.startId !== this.view.record.startId;
  }

  /** Appends nothing and returns false if an event that matches `unless` is newer than the last read. */
  append(events: readonly NewRunEvent[], unless: readonly RunFilter[] = []): Promise<boolean> {
    return this.write(events, unless, (...call) => this.client.append(...call));
  }

  /** Like {@link append}, and also acknowledges the job. The events must give the run a new owner, or end it. */
  respond(events: readonly NewRunEvent[], unless: readonly RunFilter[] = []): Promise<boolean> {
    return this.write(events, unless, (...call) => this.delivery.respond(...call));
  }

  get anyMessage(): RunFilter {
    return this.filter(MESSAGE_TYPES);
  }

  private async write(
    events: readonly NewRunEvent[],
    unless: readonly RunFilter[],
    send: (events: readonly NewRunEvent[], options: AppendOptions) => Promise<Receipt>,
  ): Promise<boolean> {
    for (;;) {
      const { claimId = '', basis } = this;
      // One position serves all filters. The fence starts after the claim, and `unless` after the last read.
      if (unless.length > 0 && claimId > basis.endId) {
        if (await this.refresh()) return false;
        continue;
      }
      const position = claimId > basis.endId ? { ...basis, endId: claimId } : basis;
      // Until this claim is stored, the previous one can still record a step that the view lacks.
      const fence = this.hasBegun ? this.filter(FENCE_TYPES) : anyRecord(this.view, 'cancel', 'step');
      this.delivery.signal.throwIfAborted();
      try {
        const receipt = await send(events, conditionOf([fence, ...unless], position));
        this.clockOffsetMs = (receipt.timestamp?.getTime() ?? Date.now()) - performance.now();
        return true;
      } catch (error) {
        if (!hasCode(error, 'CONDITION_FAILED')) throw error;
        await this.refresh();
        if (unless.length > 0) return false;
        // The caller does not look for new messages, so they must still fail its next wait or timeout.
        if (this.hasBegun) this.basis = { ...this.basis, endId: basis.endId };
      }
    }
  }
}
