import { parentPort, workerData } from 'node:worker_threads';
import { IndexFault, mergeRuns } from '../../stream/event-index/index.js';
import { nodeFiles } from '../disk/index.js';
import { StoredIndexFolder } from './index-folder.js';
import type { MergeOutcome, MergeRequest } from './merge-thread.js';
import { OpenFiles } from './open-files.js';

const { directory, job } = workerData as MergeRequest;
// The main thread has checked the disk space and chosen the runs.
/** These files use the process's reserved descriptors. Inputs are read in large chunks, so reopening them is cheap. */
const openFiles = new OpenFiles(nodeFiles, 4);
const settings = { disk: nodeFiles, openFiles, segmentBytes: 0, hasSpaceFor: () => true };
const folder = new StoredIndexFolder(directory, settings);
let outcome: MergeOutcome = null;
try {
  await mergeRuns(folder, job);
} catch (error) {
  if (!(error instanceof IndexFault)) throw error;
  outcome = { kind: error.kind, message: error.message };
}
await folder.close();
parentPort?.postMessage(outcome);
