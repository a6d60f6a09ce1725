/**
 * A worker's hold on one run. Every write has the condition that no `began`, `wait`, `end` or `cancel` has followed the
 * claim, and that nothing of the run was erased. So a worker that was paused, replaced or cancelled can write nothing.
 *
 * A write that meets any other newer event appends nothing and returns undefined. The view then has that event.
 */
import { hasCode } from '../../base/index.ts';
import {
  anyRecord,
  applyMessages,
  FENCE_TYPES,
  ifRemoved,
  type LoadedRun,
  loadRun,
  MESSAGE_TYPES,
  type NewRunEvent,
  type OwnWrite,
  openChildren,
  type RunFilter,
  type RunRecord,
  type RunStore,
  type RunView,
  runEvent,
  runNamespace,
  type ShortRecord,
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

/** A record as it is stored. See record-writer.ts. */
export interface StoredForm {
  readonly record: RunRecord | ShortRecord;
  readonly tags: readonly string[];
  /** Must follow the record in its batch: the steps that a short one cannot have. */
  readonly following: readonly NewRunEvent[];
}

type ClaimContext = Pick<Claim, 'client' | 'store' | 'longestTimerMs'>;

export class Claim {
  readonly view: RunView;
  readonly delivery: Delivery;
  readonly namespace: string;
  readonly store: RunStore;
  readonly client: TaskClient;
  readonly longestTimerMs: () => Promise<number>;
  /** A time that the cluster's clock has reached. */
  reachedMs: number;
  /** As of the last read. */
  private erasureGeneration: number;
  /** The id of this worker's last `began`. */
  private claimId: string | undefined;
  private hasTried = false;

  constructor({ client, store, longestTimerMs }: ClaimContext, delivery: Delivery, { view, basis }: LoadedRun) {
    this.longestTimerMs = longestTimerMs;
    this.reachedMs = Math.max(view.recordMs, delivery.event.timestamp.getTime());
    this.client = client;
    this.store = store;
    this.delivery = delivery;
    this.view = view;
    this.erasureGeneration = basis.erasureGeneration;
    this.namespace = runNamespace(view);
  }

  event(type: string, value: unknown): NewRunEvent {
    return runEvent(this.view, type, value, this.view.record.tags);
  }

  /** A filter of the run's own events. */
  filter(types: readonly string[]): RunFilter {
    return { glob: [this.namespace], types };
  }

  /** Appends a write of the machine, followed by `others`. A `began` makes this job the run's owner. */
  async save(
    write: OwnWrite,
    form: StoredForm | undefined,
    unless: readonly RunFilter[],
    others: readonly NewRunEvent[],
  ): Promise<Receipt | undefined> {
    const { view } = this;
    if (write.type === 'admit') return await this.append([runEvent(view, 'admit', undefined, write.tags)], unless);
    if (write.type === 'step') return await this.append([this.event('step', write.data), ...others], unless);
    const began = runEvent(view, 'began', { ...write.data, record: form?.record }, form?.tags ?? view.record.tags);
    // A claim that no message precedes saves the read of `catchUp()`. It is tried once, or messages could starve it.
    const isExclusive = !this.hasTried && openChildren(view.record).length === 0;
    this.hasTried = true;
    const events = [began, ...(form?.following ?? []), ...others];
    const receipt = await this.append(events, isExclusive ? [this.filter(MESSAGE_TYPES)] : unless);
    this.claimId = receipt?.id ?? this.claimId;
    if (receipt !== undefined && isExclusive) applyMessages(view, [], receipt.id);
    return receipt;
  }

  /** Also appends nothing if an event that matches `unless` is newer than the last read. */
  async append(events: readonly NewRunEvent[], unless: readonly RunFilter[] = []): Promise<Receipt | undefined> {
    if (this.claimId === undefined && (await this.hasErasedStart())) throw this.fenced();
    return await this.write(unless, (options) => this.client.append(events, options));
  }

  /** Like {@link append}, and also acknowledges the job. The events must give the run a new owner, or end it. */
  respond(events: readonly NewRunEvent[], unless: readonly RunFilter[] = []): Promise<Receipt | undefined> {
    return this.write(unless, (options) => this.delivery.respond(events, options));
  }

  /** If the timer is due already, its job keeps the later events, and finds that it no longer owns the run. */
  async cancelTimer(id: string): Promise<void> {
    await this.client.cancelScheduled(id).catch((error: unknown) => {
      if (!hasCode(error, 'NOT_FOUND')) throw error;
    });
  }

  /** Adds the new messages to the view, and returns whether there were any. Throws {@link Fenced}. */
  async refresh(): Promise<boolean> {
    const { store, view, claimId } = this;
    const filter = this.filter([...FENCE_TYPES, ...MESSAGE_TYPES, ...(claimId === undefined ? ['step'] : [])]);
    const { events, basis } = await store.read({ ...filter, startAfter: view.seenThrough });
    const messages = events.filter(({ type }) => type === 'signal' || type === 'child');
    const isLost = events.some(({ id, type }) => type !== 'signal' && type !== 'child' && id > (claimId ?? ''));
    if (isLost || (basis.erasureGeneration !== this.erasureGeneration && (await this.isErased()))) throw this.fenced();
    applyMessages(view, messages, basis.endId);
    this.erasureGeneration = basis.erasureGeneration;
    return messages.length > 0;
  }

  /**
   * One position serves all filters of a condition. The fence starts after the claim, so any other filter needs a read
   * that has reached it. Returns whether that has found a message.
   */
  async catchUp(): Promise<boolean> {
    while (this.view.seenThrough < (this.claimId ?? '')) if (await this.refresh()) return true;
    return false;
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
    if (this.claimId !== undefined) {
      const { events } = await this.store.read({ ...this.filter(['began']), backwards: true, limit: 1 });
      if (events[0]?.id !== this.claimId) return true;
    }
    const stored = await loadRun(this.store, this.view);
    return stored?.view.record.startId !== this.view.record.startId;
  }

  private async write(
    unless: readonly RunFilter[],
    send: (options: AppendOptions) => Promise<Receipt>,
  ): Promise<Receipt | undefined> {
    if (unless.length > 0 && (await this.catchUp())) return undefined;
    const { view, claimId, erasureGeneration } = this;
    const endId = claimId !== undefined && claimId > view.seenThrough ? claimId : view.seenThrough;
    // Until this claim is stored, the previous one can still record a step that the view lacks.
    const fence = claimId === undefined ? anyRecord(view, 'cancel', 'step') : this.filter(FENCE_TYPES);
    this.delivery.signal.throwIfAborted();
    try {
      const receipt = await send(conditionOf([fence, ...unless], { endId, erasureGeneration }));
      this.reachedMs = receipt.timestampMs ?? this.reachedMs;
      return receipt;
    } catch (error) {
      if (!hasCode(error, 'CONDITION_FAILED')) throw error;
      await this.refresh();
      return undefined;
    }
  }
}
