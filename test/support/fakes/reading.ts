import { Allowance } from '../../../src/rpc/index.js';
import { Reading } from '../../../src/service/read/reading.js';

/** What the readers of a node share, as a node makes it. */
export function newReading(): Reading {
  return new Reading((options) => new Allowance(options));
}
