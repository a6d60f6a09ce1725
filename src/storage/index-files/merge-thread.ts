import { Worker } from 'node:worker_threads';
import { IndexFault, type MergeJob } from '../../stream/event-index/index.js';

export interface MergeRequest {
  readonly directory: string;
  readonly job: MergeJob;
}

/** The worker's only message: null if the merge succeeded. */
export type MergeOutcome = Pick<IndexFault, 'kind' | 'message'> | null;

const WORKER = import.meta.url.endsWith('.ts') ? './merge-worker.ts' : './merge-worker.js';

/** Merges index runs on a worker thread that exits afterwards, so that it uses no memory between merges. */
export async function mergeInThread(directory: string, job: MergeJob, signal: AbortSignal): Promise<void> {
  const workerData: MergeRequest = { directory, job };
  const worker = new Worker(new URL(WORKER, import.meta.url), {
    workerData,
    resourceLimits: { maxYoungGenerationSizeMb: 4 },
  });
  const abort = (): void => void worker.terminate();
  signal.addEventListener('abort', abort);
  const outcome = await new Promise<MergeOutcome>((resolve) => {
    worker.once('message', resolve);
    worker.on('error', ({ message }) => resolve({ kind: 'unavailable', message }));
    worker.once('exit', () => resolve({ kind: 'unavailable', message: 'the merge was stopped' }));
  });
  signal.removeEventListener('abort', abort);
  await worker.terminate();
  if (outcome !== null) throw new IndexFault(outcome.kind, outcome.message);
}
