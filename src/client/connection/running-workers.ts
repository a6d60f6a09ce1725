import { LIMITS } from '../../base/index.ts';
import { pause } from './signals.ts';

interface RunningWorker {
  /** Starts no more handlers. */
  stop(): void;
  /** Resolves when the worker has left its consumer group. */
  readonly ended: Promise<unknown>;
  readonly hasStopTimeout: boolean;
}

/** The workers of a client, which `close()` stops while their handlers can still use the client. */
export class RunningWorkers {
  private readonly workers = new Set<RunningWorker>();
  private isStopping = false;
  private stopped: Promise<unknown> | undefined;

  add(worker: RunningWorker): void {
    this.workers.add(worker);
    void worker.ended.then(() => this.workers.delete(worker));
    if (this.isStopping) worker.stop();
  }

  /** Returns undefined if there is nothing to wait for. */
  stop(): Promise<unknown> | undefined {
    this.isStopping = true;
    if (this.workers.size > 0) this.stopped ??= Promise.all([...this.workers].map(stopAndWait));
    return this.stopped;
  }
}

function stopAndWait(worker: RunningWorker): Promise<unknown> {
  worker.stop();
  if (worker.hasStopTimeout) return worker.ended;
  // A handler may itself be awaiting `close()`, so by default the wait is brief.
  const ended = new AbortController();
  void worker.ended.then(() => ended.abort());
  return pause(LIMITS.workerCloseMs, [ended.signal]);
}
