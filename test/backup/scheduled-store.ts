import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import { FlotillaError, type Random } from '../../src/base/index.ts';
import type { ObjectInfo, ObjectStore } from '../../src/object-store/index.ts';

interface Request {
  /** Undefined if nobody waits for the response any more. */
  task: Task | undefined;
  /** The step before which the request is held up. */
  readonly dueStep: number;
  readonly apply: () => Promise<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: Error) => void;
}

export interface Task {
  isDone: boolean;
  onParked: () => void;
}

const PAGE = 5;

/** Runs the requests of concurrent tasks one at a time, in a seeded order and with faults. */
export class ScheduledStore implements ObjectStore {
  readonly url = 'memory://backup';
  private readonly inner: ObjectStore;
  private readonly random: Random;
  private readonly current = new AsyncLocalStorage<Task>();
  private requests: Request[] = [];
  private steps = 0;
  private failure: unknown;

  constructor(inner: ObjectStore, random: Random) {
    this.inner = inner;
    this.random = random;
  }

  get isBusy(): boolean {
    return this.requests.length > 0;
  }

  put(key: string, body: Buffer): Promise<void> {
    return this.request(() => this.inner.put(key, body), key.includes('manifest') ? 0.25 : 0.03);
  }

  get(key: string): Promise<Buffer | undefined> {
    return this.request(() => this.inner.get(key));
  }

  delete(key: string): Promise<void> {
    return this.request(() => this.inner.delete(key));
  }

  folders(prefix: string): Promise<string[]> {
    return this.request(() => this.inner.folders(prefix));
  }

  async list(prefix: string): Promise<ObjectInfo[]> {
    const listed: ObjectInfo[] = [];
    for (;;) {
      const rest = (await this.request(() => this.inner.list(prefix))).filter(
        ({ key }) => key > (listed.at(-1)?.key ?? ''),
      );
      listed.push(...rest.slice(0, PAGE));
      if (rest.length <= PAGE) return listed;
    }
  }

  /** Resolves when the task waits for its first request. Only injected faults may make it fail. */
  async start(run: () => Promise<unknown>): Promise<Task> {
    const task: Task = { isDone: false, onParked: () => undefined };
    const note = (error: unknown): void => {
      if (!(error instanceof FlotillaError) || error.code !== 'BACKUP_UNAVAILABLE') this.failure ??= error;
    };
    void this.current
      .run(task, run)
      .catch(note)
      .finally(() => {
        task.isDone = true;
        task.onParked();
      });
    await this.parked(task);
    return task;
  }

  /** The task never continues, but the requests that it has sent still arrive. */
  crash(task: Task | undefined): void {
    for (const request of this.requests) if (request.task === task) request.task = undefined;
  }

  /** Serves a request, throttles it, loses its response, or lets it time out and arrive later. */
  async step(): Promise<void> {
    const { random } = this;
    this.steps++;
    const due = this.requests.filter(({ dueStep }) => dueStep <= this.steps);
    const request = due[Math.floor(random() * due.length)];
    if (request === undefined) return;
    this.requests = this.requests.filter((each) => each !== request);
    const fate = ['throttled', 'lost', 'late', 'repeated'][Math.floor(random() * 300)] ?? 'served';
    const result = fate === 'throttled' || fate === 'late' ? undefined : await request.apply();
    if (fate === 'late' || fate === 'repeated')
      this.requests.push({ ...request, task: undefined, dueStep: this.later() });
    if (request.task === undefined) return;
    if (fate === 'served' || fate === 'repeated') request.resolve(result);
    else request.reject(new FlotillaError('BACKUP_UNAVAILABLE', fate));
    await this.parked(request.task);
  }

  private later(): number {
    return this.steps + this.random() * 400;
  }

  private request<Result>(apply: () => Promise<Result>, stallShare = 0.003): Promise<Result> {
    return new Promise((resolve, reject) => {
      const task = this.current.getStore();
      const dueStep = this.random() < stallShare ? this.later() : 0;
      this.requests.push({ task, dueStep, apply, resolve: (result) => resolve(result as Result), reject });
      task?.onParked();
    });
  }

  private async parked(task: Task): Promise<void> {
    if (!task.isDone && !this.requests.some((each) => each.task === task))
      await new Promise<void>((resolve) => {
        task.onParked = resolve;
      });
    await setImmediate();
    if (this.failure !== undefined) throw this.failure;
  }
}
