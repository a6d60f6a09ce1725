import { extname } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Tinypool } from 'tinypool';
import { SerialQueue } from '../../async/index.ts';
import { FlotillaError, ignoreFailure, LIMITS } from '../../base/index.ts';
import type { ScanResult, ScanTask } from '../../codecs/index.ts';
import { type BatchResult, type BatchTask, runBatchTask } from '../../grpc/decode-batch.ts';
import type { ScanThreads } from '../../service/index.ts';
import type { Metrics } from '../../telemetry/index.ts';
import { WritesFirstQueue } from './task-queue.ts';

export interface ThreadPoolOptions {
  /** The maximum number of threads. With 0, everything runs on the calling thread. */
  readonly size: number;
  readonly metrics: Pick<Metrics, 'threads' | 'onCollect'>;
  readonly onFailure: (error: unknown) => void;
  /** The module with the tasks. */
  readonly worker?: URL;
  readonly idleMs?: number;
}

const WORKER = `./pool-worker${extname(import.meta.url)}`;

const DECODE_ATTEMPTS = 2;

/**
 * A node's worker threads, which start on demand and exit when idle. A task gets a copy of its input and changes no
 * state, so it can be repeated if its thread fails.
 */
export class ThreadPool implements ScanThreads {
  private readonly options: ThreadPoolOptions;
  private pool: Tinypool | undefined;
  /** `warm` means that a thread has completed a task since the pool was last empty. */
  private state: 'cold' | 'starting' | 'warm' = 'cold';
  private isClosed = false;
  private demand = { steps: 0, sinceMs: 0 };
  private restartAtMs = 0;
  private scans = 0;
  private batches = 0;
  private readonly decodes = new SerialQueue();
  private stopped: Promise<unknown> = Promise.resolve();

  constructor(options: ThreadPoolOptions) {
    const { threads, onCollect } = options.metrics;
    this.options = options;
    threads.limit.set(options.size);
    onCollect(() => {
      threads.running.set(this.running);
      threads.pending.set(this.scans + this.batches);
    });
  }

  get running(): number {
    return this.pool?.threads.length ?? 0;
  }

  requestScan(): boolean {
    if (this.options.size === 0) return false;
    if (this.state === 'warm' && this.running === 0) this.state = 'cold';
    if (this.state === 'cold') this.startOnDemand();
    const isAvailable = this.state === 'warm' && this.hasRoom;
    if (!isAvailable) this.options.metrics.threads.fallbacks.inc({ task: 'scan' });
    return isAvailable;
  }

  async scan(task: ScanTask): Promise<ScanResult | undefined> {
    let result: ScanResult | undefined;
    if (this.hasRoom) {
      this.scans++;
      result = await this.run<ScanResult>('scan', task, [task.input.buffer]).catch(ignoreFailure);
      this.scans--;
    }
    const { tasks, fallbacks } = this.options.metrics.threads;
    (result === undefined ? fallbacks : tasks).inc({ task: 'scan' });
    return result;
  }

  /**
   * Decodes one batch at a time, because decoding expands it many times. Waiting batches count against the server's
   * request buffers, which limits this queue.
   */
  decode(task: BatchTask): Promise<BatchResult> {
    this.batches++;
    return this.decodes.run(() => this.decodeNow(task).finally(() => this.batches--));
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.stop();
    await this.stopped;
  }

  private get hasRoom(): boolean {
    return this.scans < this.options.size * LIMITS.scansPerThread;
  }

  /**
   * Starts threads in the background, and only under sustained demand, because a start costs more than a short read.
   */
  private startOnDemand(): void {
    const nowMs = performance.now();
    if (nowMs - this.demand.sinceMs > LIMITS.threadIdleMs) this.demand = { steps: 0, sinceMs: nowMs };
    if (++this.demand.steps < LIMITS.threadStartSteps || nowMs < this.restartAtMs) return;
    this.state = 'starting';
    this.run('start', {}, []).catch(ignoreFailure);
  }

  private async decodeNow(task: BatchTask): Promise<BatchResult> {
    const { size, metrics } = this.options;
    for (let attempt = 0; size > 0 && attempt < DECODE_ATTEMPTS && !this.isClosed; attempt++) {
      const bytes = new Uint8Array(task.request.bytes);
      const copy: BatchTask = { request: { ...task.request, bytes }, limits: task.limits };
      try {
        const result = await this.run<BatchResult>('decode', copy, [bytes.buffer]);
        metrics.threads.tasks.inc({ task: 'decode' });
        return result;
      } catch (cause) {
        if (!(cause instanceof Error && 'code' in cause && cause.code === 'ERR_WORKER_OUT_OF_MEMORY')) continue;
        const message = 'the batch exceeds the memory limit for decoding; send fewer events at a time';
        throw new FlotillaError('MESSAGE_TOO_LARGE', message, { cause });
      }
    }
    // Yield between batches so that heartbeats are not delayed.
    await nextTurn();
    this.requireOpen();
    if (size > 0) metrics.threads.fallbacks.inc({ task: 'decode' });
    return runBatchTask(task);
  }

  private async run<Result>(name: string, task: object, transferList: ArrayBuffer[]): Promise<Result> {
    let { pool } = this;
    try {
      pool ??= await this.open();
      // tinypool infers this type from the last overload of `postMessage`, but takes an array.
      const result: Result = await pool.run(task, { name, transferList: transferList as never });
      if (pool === this.pool) this.state = 'warm';
      return result;
    } catch (error) {
      this.fail(pool, error);
      throw error;
    }
  }

  private async open(): Promise<Tinypool> {
    const library = await import('tinypool');
    this.requireOpen();
    if (this.pool !== undefined) return this.pool;
    const { size, worker = new URL(WORKER, import.meta.url), idleMs = LIMITS.threadIdleMs } = this.options;
    const pool = new library.Tinypool({
      filename: worker.href,
      name: 'start',
      minThreads: 0,
      maxThreads: size,
      idleTimeout: idleMs,
      taskQueue: new WritesFirstQueue(),
      // A thread that blocks between tasks would not collect its garbage.
      useAtomics: false,
      resourceLimits: { maxOldGenerationSizeMb: LIMITS.threadHeapBytes / 2 ** 20 },
    });
    pool.on('error', (error) => this.fail(pool, error));
    this.pool = pool;
    return pool;
  }

  /** Stops all threads, which rejects every task. Tinypool would leave its queue waiting for a thread that is gone. */
  private fail(pool: Tinypool | undefined, error: unknown): void {
    if (pool !== this.pool || this.isClosed) return;
    this.stop();
    this.restartAtMs = performance.now() + LIMITS.threadRestartMs;
    this.options.metrics.threads.failures.inc();
    this.options.onFailure(error);
  }

  private stop(): void {
    this.stopped = Promise.allSettled([this.stopped, this.pool?.destroy()]).then(() => undefined);
    this.pool = undefined;
    this.state = 'cold';
  }

  private requireOpen(): void {
    if (this.isClosed)
      throw new FlotillaError('SHUTTING_DOWN', 'the node is stopping; nothing was proposed: use another node');
  }
}
