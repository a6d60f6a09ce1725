import { Allowance } from '../../../src/rpc/index.js';
import { Reading, type ScanThreads } from '../../../src/service/read/reading.js';

/** Creates the resources that a node's readers share, configured as in production. */
export function newReading(threads?: ScanThreads): Reading {
  return new Reading((options) => new Allowance(options), threads);
}
