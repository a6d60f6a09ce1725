import { extname } from 'node:path';
import { Worker } from 'node:worker_threads';
import { type FileEntry, type FlushJob, IndexFault, type MergeJob } from '../../stream/event-index/index.ts';

export type MergeRequest =
  | { readonly kind: 'start'; readonly id: number; readonly directory: string; readonly job: MergeJob | FlushJob }
  | { readonly kind: 'stop'; readonly id: number };

/** The files that the merge wrote, or its fault. */
export type MergeOutcome = FileEntry[] | Pick<IndexFault, 'kind' | 'message' | 'file'>;

/** Sent once the merge has closed its files. */
export interface MergeResponse {
  readonly id: number;
  readonly outcome: MergeOutcome;
}

/** Merges have a low priority and can take minutes. A build waits for its flushes, so they get a separate thread. */
export type ThreadRole = 'merges' | 'flushes';

const WORKER = `./merge-worker${extname(import.meta.url)}`;

/** How long the thread waits for another merge. Compiling its code again would cost as much as a typical merge. */
const IDLE_MS = 20_000;

/** Concurrent merges share a thread, because each thread takes about 40 MB. */
class MergeThread {
  /** Whether the thread has ended or is about to. */
  isClosed = false;
  private readonly worker: Worker;
  private readonly running = new Map<number, (outcome: MergeOutcome) => void>();
  private lastId = 0;
  private idleTimer: NodeJS.Timeout | undefined;

  constructor(workerData: ThreadRole) {
    this.worker = new Worker(new URL(WORKER, import.meta.url), {
      workerData,
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    this.worker.on('message', ({ id, outcome }: MergeResponse) => this.running.get(id)?.(outcome));
    this.worker.on('error', ({ message }) => this.failAll(message));
    this.worker.once('exit', () => this.failAll('the merge thread has exited'));
  }

  async merge(directory: string, job: MergeJob | FlushJob, signal: AbortSignal): Promise<MergeOutcome> {
    clearTimeout(this.idleTimer);
    this.worker.ref();
    const id = ++this.lastId;
    const stop = (): void => this.send({ kind: 'stop', id });
    signal.addEventListener('abort', stop);
    const outcome = await new Promise<MergeOutcome>((resolve) => {
      this.running.set(id, resolve);
      this.send({ kind: 'start', id, directory, job });
    });
    signal.removeEventListener('abort', stop);
    this.running.delete(id);
    if (this.isClosed) await this.close();
    else if (this.running.size === 0) {
      this.worker.unref();
      this.idleTimer = setTimeout(() => void this.close(), IDLE_MS).unref();
    }
    return outcome;
  }

  private async close(): Promise<void> {
    this.isClosed = true;
    await this.worker.terminate();
  }

  private send(request: MergeRequest): void {
    this.worker.postMessage(request);
  }

  private failAll(message: string): void {
    this.isClosed = true;
    for (const resolve of this.running.values()) resolve({ kind: 'unavailable', message, file: undefined });
  }
}

const threads = new Map<ThreadRole, MergeThread>();

/** Merges index runs, or flushes a memory table, on a worker thread. */
export async function writeInThread(
  directory: string,
  job: MergeJob | FlushJob,
  signal: AbortSignal,
): Promise<FileEntry[]> {
  const role = 'table' in job ? 'flushes' : 'merges';
  const known = threads.get(role);
  const thread = known === undefined || known.isClosed ? new MergeThread(role) : known;
  threads.set(role, thread);
  const outcome = await thread.merge(directory, job, signal);
  if (Array.isArray(outcome)) return outcome;
  throw new IndexFault(outcome.kind, outcome.message, { file: outcome.file });
}
