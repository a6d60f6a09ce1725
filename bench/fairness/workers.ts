/** Counts the jobs that start before a marked one, in any job queue. */
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../harness/figures.ts';

export const SLOTS = 16;
const JOB_MS = 20;
const PROBE_TIMEOUT_MS = 10_000;

/** A handler gets the mark of its job. The jobs of a backlog have none. */
export type Handler = (mark: string | undefined) => Promise<void> | undefined;

export interface JobQueue {
  /** Resolves once the job is stored. */
  add(mark: string): Promise<unknown>;
  /** Resolves once the signal is aborted and the handlers have returned. */
  work(handler: Handler, slots: number, signal: AbortSignal): Promise<unknown>;
}

let marks = 0;

/** Runs jobs of 20 ms in 16 slots. */
export class Workers implements AsyncDisposable {
  private started = 0;
  private readonly awaited = new Map<string, () => void>();
  private readonly stop = new AbortController();
  private readonly queue: JobQueue;
  private working: Promise<unknown> | undefined;

  constructor(queue: JobQueue) {
    this.queue = queue;
  }

  /** Adds a job behind the backlog, starts the workers, and returns the time until that job starts. */
  async start(timeoutMs: number): Promise<number> {
    const handler: Handler = (mark) => {
      if (mark !== undefined) this.awaited.get(mark)?.();
      this.started++;
      return sleep(JOB_MS);
    };
    const { waitMs } = await this.probe(timeoutMs, () => {
      this.working = this.queue.work(handler, SLOTS, this.stop.signal);
    });
    return waitMs;
  }

  /** Adds one job after another. Each figure counts from a job's receipt, and is a lower bound if `gaveUp` is set. */
  async measure(probes: number): Promise<object> {
    const results = [];
    for (let at = 0; at < probes && !results.at(-1)?.gaveUp; at++) {
      results.push(await this.probe(PROBE_TIMEOUT_MS));
      // The pauses differ, so that the probes meet every phase of the running jobs.
      await sleep(2 * JOB_MS + ((7 * at) % JOB_MS));
    }
    const counts = results.map(({ before }) => before);
    return {
      startedBefore: median(counts),
      startedBeforeMax: Math.max(...counts),
      waitMs: median(results.map(({ waitMs }) => waitMs)),
      ...(results.at(-1)?.gaveUp && { gaveUp: true }),
    };
  }

  private async probe(timeoutMs: number, onAdded?: () => void) {
    const mark = `m${++marks}`;
    const now = (gaveUp = false) => ({ count: this.started, ms: performance.now(), gaveUp });
    const timer = new AbortController();
    const start = new Promise<ReturnType<typeof now>>((resolve) => this.awaited.set(mark, () => resolve(now())));
    await this.queue.add(mark);
    const added = now();
    onAdded?.();
    const end = await Promise.race([start, sleep(timeoutMs, undefined, timer).then(() => now(true))]);
    timer.abort();
    return { before: Math.max(0, end.count - added.count), waitMs: Math.max(0, end.ms - added.ms), gaveUp: end.gaveUp };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.stop.abort();
    await this.working;
  }
}

/** Runs empty jobs for a time that begins with the first of them, or until `jobs` have run. */
export async function runEmptyJobs(
  queue: Pick<JobQueue, 'work'>,
  { slots = SLOTS, seconds, jobs }: { readonly slots?: number; readonly seconds: number; readonly jobs: number },
): Promise<{ jobs: number; jobsPerSecond: number }> {
  const stop = new AbortController();
  let started = 0;
  let firstMs = 0;
  let lastMs = 0;
  const handler: Handler = () => {
    if (stop.signal.aborted) return;
    lastMs = performance.now();
    if (started++ === 0) firstMs = lastMs;
    if (started >= jobs || (started > 1 && lastMs - firstMs >= 1000 * seconds)) stop.abort();
  };
  const timer = setTimeout(() => stop.abort(), 1000 * seconds + PROBE_TIMEOUT_MS);
  await queue.work(handler, slots, stop.signal);
  clearTimeout(timer);
  return { jobs: started, jobsPerSecond: (1000 * started) / (lastMs - firstMs) };
}
