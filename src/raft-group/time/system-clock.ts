import { systemLoop } from '../../async/index.ts';
import type { Clock } from '../ports.ts';

/** The share of the time that a busy event loop runs, and the shortest period over which it is measured. */
const BUSY_SHARE = 0.5;
const SAMPLE_MS = 100;

let load = { sample: performance.eventLoopUtilization(), atMs: 0, isBusy: false };

function isBusy(): boolean {
  const atMs = performance.now();
  if (atMs - load.atMs < SAMPLE_MS) return load.isBusy;
  const sample = performance.eventLoopUtilization();
  load = { sample, atMs, isBusy: performance.eventLoopUtilization(sample, load.sample).utilization > BUSY_SHARE };
  return load.isBusy;
}

/** The host's real clocks and timers. */
export const systemClock: Clock = { utcMs: () => Date.now(), isBusy, ...systemLoop };
