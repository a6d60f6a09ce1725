import { setMaxListeners } from 'node:events';
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';

const PROGRESS_MS = 1000;

export type Operation = () => Promise<unknown>;

export interface LoadOptions {
  readonly durationMs: number;
  readonly inFlight: number;
  /** How many units, such as events, one operation counts for. Default: 1. */
  readonly units?: number | undefined;
  /** Units per second. If set, operations follow a fixed schedule, and latency counts from the scheduled time. */
  readonly rate?: number | undefined;
  /** Ends the run early, without waiting for operations in flight. */
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((soFar: LoadResult) => void) | undefined;
}

export interface LoadResult {
  readonly seconds: number;
  readonly completed: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
  /** Units that were due under `rate` but had not started when the run ended. */
  readonly missed: number;
}

/** Repeats an operation and measures its throughput and latency. The first failure ends the run. */
export async function runLoad(operation: Operation, options: LoadOptions): Promise<LoadResult> {
  const { durationMs, inFlight, units = 1, rate, signal, onProgress } = options;
  const intervalMs = rate === undefined ? undefined : (units * 1000) / rate;
  const latenciesUs = createHistogram();
  const ended = new AbortController();
  setMaxListeners(0, ended.signal);
  const startMs = performance.now();
  const elapsedMs = (): number => performance.now() - startMs;
  let claimed = 0;

  // Due operations are derived from a counter, so an overloaded run needs no queue.
  const work = async (): Promise<void> => {
    while (!ended.signal.aborted && elapsedMs() < durationMs) {
      const dueMs = Math.min(durationMs, intervalMs === undefined ? elapsedMs() : claimed++ * intervalMs);
      while (elapsedMs() < dueMs) await sleep(dueMs - elapsedMs(), undefined, { signal: ended.signal });
      if (dueMs === durationMs) return;
      await operation();
      latenciesUs.record(Math.max(1, Math.round((elapsedMs() - dueMs) * 1000)));
    }
  };
  const result = (): LoadResult => {
    const due = intervalMs === undefined ? 0 : Math.ceil(Math.min(elapsedMs(), durationMs) / intervalMs);
    return { ...summarize(latenciesUs, units, elapsedMs()), missed: Math.max(0, due - claimed) * units };
  };

  signal?.throwIfAborted();
  const aborted = new Promise((resolve) => signal?.addEventListener('abort', resolve, { signal: ended.signal }));
  const progress = onProgress && setInterval(() => onProgress(result()), PROGRESS_MS);
  try {
    await Promise.race([aborted, Promise.all(Array.from({ length: inFlight }, work))]);
    return result();
  } finally {
    clearInterval(progress);
    ended.abort();
  }
}

function summarize(latenciesUs: RecordableHistogram, units: number, elapsedMs: number): Omit<LoadResult, 'missed'> {
  const completed = latenciesUs.count * units;
  const at = (percentile: number): number => Math.round(latenciesUs.percentile(percentile) / 10) / 100;
  return {
    seconds: Math.round(elapsedMs) / 1000,
    completed,
    perSecond: Math.round((completed * 10_000) / elapsedMs) / 10,
    p50Ms: at(50),
    p90Ms: at(90),
    p99Ms: at(99),
    p999Ms: at(99.9),
    maxMs: at(100),
  };
}
