/**
 * Handles the jobs of a task's consumer group. One unfinished job owns each open run, so the group's guarantees
 * become the run's: it is never lost, and continues in another worker after a crash. Any other job of the run is a
 * message, which wakes the run if it waits, or is left over from an earlier owner, and is only acknowledged.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { hasCode } from '../../base/index.ts';
import {
  foldRun,
  groupOfTask,
  type LoadedRun,
  loadRun,
  loadRunToWake,
  MESSAGE_TYPES,
  originalId,
  type RunName,
  type RunStore,
  runIdOf,
  runNamespace,
  TASK_LIMITS,
  taskGlobs,
  withDueCopies,
} from '../../tasks/index.ts';
import type { RunOptions } from '../consumers/consumer-group.ts';
import type { Delivery } from '../consumers/delivery.ts';
import type { WorkerControl } from '../consumers/worker.ts';
import { createQueue } from './children.ts';
import { Claim, Fenced } from './claim.ts';
import { longestTimerMs, storeOf, type TaskClient } from './client-store.ts';
import type { TaskDefinition } from './definition.ts';
import { Execution, type ExecutionContext } from './execution.ts';
import { repeatEnd } from './handover.ts';
import { fateOfReport } from './watch.ts';

/** How long a worker trusts the stream's limits that it has read. */
const LIMITS_AGE_MS = 60_000;
const RETRY_MS = 1000;
const UPGRADE_PAUSE_MS = 10_000;
/** If a start finds this many events, its run exists, and may have a long history. */
const START_EVENTS_MAX = 8;

type OnFailure = (error: unknown, id: string) => void;

/** A job in this worker. */
interface Job {
  readonly name: RunName;
  readonly namespace: string;
  readonly delivery: Delivery;
  /** Whether the run has got a message since the job arrived. */
  hasMessage: boolean;
  execution?: Execution;
}

export class TaskWorker implements ExecutionContext {
  readonly definition: TaskDefinition;
  readonly handler: ExecutionContext['handler'];
  private readonly store: RunStore;
  private readonly client: TaskClient;
  private readonly onFailure: OnFailure;
  private readonly jobs = new Set<Job>();
  private readonly queues = new Set<string>();
  private limits: { readonly readMs: number; readonly timerMs: number } | undefined;

  constructor(client: TaskClient, definition: TaskDefinition, handler: TaskWorker['handler'], onFailure: OnFailure) {
    this.client = client;
    this.definition = definition;
    this.handler = handler;
    this.onFailure = onFailure;
    this.store = storeOf(client);
  }

  async run(options: RunOptions): Promise<void> {
    const { name, settings } = this.definition;
    const stopped = new AbortController();
    // Only the refusal of the stream ends the worker here. The consumer group decides about any other failure.
    await longestTimerMs(this.client, options.signal).catch((error: unknown) => {
      if (hasCode(error, 'INVALID_ARGUMENT')) throw error;
    });
    const following = this.followMessages(stopped.signal);
    try {
      const group = this.client.group(groupOfTask(name), { ...settings, applySettings: true });
      await group.runUntimed((control) => {
        control.stopping.addEventListener('abort', () => {
          for (const { execution } of this.jobs) execution?.poke(false);
        });
        return (delivery) => this.handle(delivery, control);
      }, options);
    } finally {
      stopped.abort();
      await following;
    }
  }

  private async longestTimerMs(): Promise<number> {
    const readMs = performance.now();
    if (this.limits === undefined || readMs - this.limits.readMs > LIMITS_AGE_MS)
      this.limits = { readMs, timerMs: await longestTimerMs(this.client) };
    return this.limits.timerMs;
  }

  async createQueue(task: TaskDefinition): Promise<void> {
    if (!this.queues.has(task.name)) await createQueue(this.client, task);
    this.queues.add(task.name);
  }

  /**
   * Lets a running handler learn of a message at once. The message's own job may go to another worker, or wait behind
   * the tenant's limit. Nothing is lost without this tail, because the next write or wait finds the message too.
   */
  private async followMessages(signal: AbortSignal): Promise<void> {
    const filter = { glob: taskGlobs(this.definition.name), types: MESSAGE_TYPES };
    const poke = (namespace?: string): void => {
      for (const job of this.jobs) {
        if (job.namespace !== (namespace ?? job.namespace)) continue;
        job.hasMessage = true;
        job.execution?.poke(true);
      }
    };
    while (!signal.aborted)
      try {
        const tail = this.client.tail({ ...filter, fromNow: true, onStarted: () => poke(), signal });
        for await (const { namespace } of tail) poke(namespace);
      } catch {
        await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined);
      }
  }

  private async handle(delivery: Delivery, control: WorkerControl): Promise<void> {
    const { event } = delivery;
    const id = runIdOf(this.definition.name, event);
    if (id === undefined) return await delivery.park('the last part of the namespace is not a percent-encoded run id');
    const name = { task: this.definition.name, id };
    const fate = event.type === 'child' ? await fateOfReport(this.store, name, event) : 'load';
    if (fate !== 'load') return fate === 'done' ? undefined : await delivery.postpone({ afterMs: fate });
    const job: Job = { name, namespace: runNamespace(name), delivery, hasMessage: false };
    this.jobs.add(job);
    try {
      for (let fenced: Fenced | undefined; ;)
        try {
          return await this.attempt(job, control, fenced);
        } catch (error) {
          if (!(error instanceof Fenced) || error === fenced) throw error;
          fenced = error;
        }
    } catch (error) {
      if (!hasCode(error, 'UPGRADE_NEEDED')) throw error;
      // A failed delivery would count as a crash.
      this.onFailure(error, id);
      await delivery.postpone({ afterMs: UPGRADE_PAUSE_MS });
    } finally {
      this.jobs.delete(job);
    }
  }

  /** `fenced` is what ended this job's last claim. Returning acknowledges the job, unless it is settled. */
  private async attempt(job: Job, control: WorkerControl, fenced: Fenced | undefined): Promise<void> {
    const { client, store } = this;
    const { name, delivery } = job;
    const loaded = await this.load(job);
    if (loaded === undefined) return;
    const claim = new Claim({ client, store, longestTimerMs: () => this.longestTimerMs() }, delivery, loaded);
    const { view } = claim;
    // Retention would otherwise leave only a repeated start, which looks like a run that has lost its job.
    if (view.phase === 'ended' && (loaded.startsAt ?? '') > view.recordId) while (!(await repeatEnd(claim)));
    if (view.phase === 'ended' || !(await this.mustRun(claim, fenced))) return;
    const isSuspect = delivery.attempt > TASK_LIMITS.crashes;
    const lastError = isSuspect ? (await this.store.job(name.task, delivery.event.id)).lastError : '';
    job.execution = new Execution(this, control, claim, lastError);
    job.execution.poke(job.hasMessage);
    const trouble = await job.execution.run();
    if (trouble !== undefined) this.onFailure(trouble.error, name.id);
  }

  /** A start nearly always finds only itself, so one read will do. `startsAt` is its id, or that of its due copy. */
  private async load({ name, namespace, delivery }: Job): Promise<(LoadedRun & { startsAt?: string }) | undefined> {
    const { event } = delivery;
    if (event.type === 'signal') return await loadRunToWake(this.store, name, event.id);
    if (event.type !== 'start') return await loadRun(this.store, name);
    const glob = withDueCopies([namespace]);
    const { events, basis } = await this.store.read({ glob, limit: START_EVENTS_MAX });
    const isShort = events.length < START_EVENTS_MAX;
    const view = isShort && foldRun(name, event.namespace === namespace ? events : [event, ...events], basis.endId);
    const loaded = view === false ? await loadRun(this.store, name) : view && { view, basis };
    if (loaded?.view.phase !== 'ended') return loaded;
    const copies = isShort ? events : (await this.store.read({ glob: glob.slice(1), types: ['start'] })).events;
    return { ...loaded, startsAt: (copies.findLast((each) => originalId(each) === event.id) ?? event).id };
  }

  /** Returns false only if a read has shown that the job does not own the run, and need not take it. */
  private async mustRun(claim: Claim, fenced: Fenced | undefined): Promise<boolean> {
    const { view, delivery } = claim;
    const { id, type } = delivery.event;
    if (view.cancel !== undefined) return true;
    // Another worker has claimed the run for this very job. An acknowledgement would leave the run without an owner.
    if (view.ownerId === id && fenced !== undefined) throw fenced;
    if (view.ownerId === id) return true;
    const isMessage = (type === 'signal' || type === 'child') && id > view.record.readThrough;
    if (!isMessage || view.phase !== 'waiting') return false;
    const { state } = await this.store.job(view.task, view.ownerId);
    if (state !== 'cancelled' && state !== 'parked') return true;
    // If an operator has ended the timer, the run has reported that as its end. If a claim has, this read throws.
    await claim.refresh();
    return false;
  }
}
