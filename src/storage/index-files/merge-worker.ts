import { setTimeout as sleep } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import type { TimeSlices } from '../../async/index.ts';
import { lowerThreadPriority } from '../../platform/index.ts';
import { type FlushJob, flushTable, IndexFault, type MergeJob, mergeRuns } from '../../stream/event-index/index.ts';
import { nodeFiles } from '../disk/index.ts';
import { StoredIndexFolder } from './index-folder.ts';
import type { MergeOutcome, MergeRequest, MergeResponse, ThreadRole } from './merge-thread.ts';
import { OpenFiles } from './open-files.ts';

const SLICE_MS = 10;
/** The most work time that one slice counts for. A longer slice has mostly waited for a CPU core or the disk. */
const CHARGED_MS_MAX = 2 * SLICE_MS;
/**
 * The number of files that a merge keeps open, taken from the process's reserved descriptors. Inputs are read in large
 * chunks, so reopening them is cheap.
 */
const OPEN_FILES = 4;

/**
 * Throttles a merge by pausing after each time slice, so that it runs for about the given fraction of the time. Also
 * aborts the merge once it has been stopped.
 */
class MergeSlices implements TimeSlices {
  isStopped = false;
  private readonly share: number;
  private resumedMs = performance.now();

  constructor(share: number) {
    this.share = share;
  }

  get isDue(): boolean {
    return this.isStopped || (this.share < 1 && performance.now() - this.resumedMs >= SLICE_MS);
  }

  async next(): Promise<void> {
    if (this.isStopped) throw new IndexFault('unavailable', 'the merge was stopped');
    await sleep(Math.min(CHARGED_MS_MAX, performance.now() - this.resumedMs) * (1 / this.share - 1));
    this.resumedMs = performance.now();
  }
}

/**
 * Moves a buffer's memory to a new object, which the next minor collection frees. Chunks live long enough to reach the
 * old generation, where V8 would let 64 MB of them accumulate.
 */
function free({ buffer, byteLength }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer && buffer.byteLength === byteLength)
    structuredClone(buffer, { transfer: [buffer] });
}

/** The running merges, by id. They interleave whenever one waits for a read. */
const running = new Map<number, MergeSlices>();

async function merge(id: number, directory: string, job: MergeJob | FlushJob): Promise<void> {
  const slices = new MergeSlices('table' in job ? 1 : (job.share ?? 1));
  running.set(id, slices);
  // The main thread has checked the disk space and chosen the runs.
  const openFiles = new OpenFiles(nodeFiles, OPEN_FILES);
  const settings = { disk: nodeFiles, openFiles, segmentBytes: 0, hasSpaceFor: () => true };
  const folder = new StoredIndexFolder(directory, settings);
  let outcome: MergeOutcome;
  try {
    const files = { read: folder.read.bind(folder), write: folder.write.bind(folder), free };
    outcome = await ('table' in job ? flushTable(files, job) : mergeRuns(files, job, slices));
  } catch (error) {
    if (!(error instanceof IndexFault)) throw error;
    outcome = { kind: error.kind, message: error.message, file: error.file };
  }
  if ('table' in job) for (const bytes of [job.table.entries, job.table.postings]) free(new Uint8Array(bytes.buffer));
  await folder.close();
  running.delete(id);
  parentPort?.postMessage({ id, outcome } satisfies MergeResponse);
}

if ((workerData as ThreadRole) === 'merges') lowerThreadPriority();
// The first transfer makes V8 discard all optimized code that reads a buffer, so do it before there is any.
free(new Uint8Array(1));

parentPort?.on('message', (request: MergeRequest) => {
  const slices = running.get(request.id);
  // A rejection is a bug. It ends the thread, and the main thread reports it.
  if (request.kind === 'start') void merge(request.id, request.directory, request.job);
  else if (slices !== undefined) slices.isStopped = true;
});
