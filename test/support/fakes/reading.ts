import { Allowance } from '../../../src/rpc/index.js';
import { Reading, type ScanThreads } from '../../../src/service/read/reading.js';

/** What the readers of a node share, as a node makes it. */
export function newReading(threads?: ScanThreads): Reading {
  return new Reading((options) => new Allowance(options), threads);
}
