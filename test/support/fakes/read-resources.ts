import { WeightedSemaphore } from '../../../src/rpc/index.js';
import { ReadResources, type ScanThreads } from '../../../src/service/read/read-resources.js';

/** Creates the resources that a node's readers share, configured as in production. */
export function newReadResources(threads?: ScanThreads): ReadResources {
  return new ReadResources((options) => new WeightedSemaphore(options), threads);
}
