/**
 * V8 tuning for a server process. A program that embeds a node keeps its own settings. docs/internals/v8-flags.md gives
 * the measured effect of each flag.
 */
import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, type HeapSpaceInfo } from 'node:v8';
import { collectGarbage, setV8Flag } from '../../src/platform/index.ts';
import { releaseFreedMemory } from './native-memory.ts';

/**
 * The target size of each of V8's two semi-spaces, which default to up to 16 MiB. Off-heap buffers accumulate in
 * proportion. A node's batches become garbage within milliseconds, so larger semi-spaces only cost memory.
 */
const SEMI_SPACE_BYTES = 4 * 1024 * 1024;

/**
 * By default, V8 lets the old generation grow fourfold between collections. Here it may double, and above this heap
 * size grow by only a third, because callers can create a lot of long-lived garbage, such as abandoned calls.
 */
const HEAP_BYTES = 100 * 1024 * 1024;

/**
 * A heap that uses less than this keeps V8's default growth. Buffers count toward heap growth, so with less headroom,
 * reading old events causes a full collection every 30 MB and halves the throughput.
 */
const SMALL_HEAP_BYTES = 48 * 1024 * 1024;

/** Limits heap growth. See {@link HEAP_BYTES}. */
export function keepHeapBounded(): void {
  setAfterCollections(() => {
    const { total_heap_size: totalBytes, used_heap_size: usedBytes } = getHeapStatistics();
    // The young generation may have outgrown its target during startup.
    const excessBytes = Math.max(0, (youngSpace()?.space_size ?? 0) - 2 * SEMI_SPACE_BYTES);
    return `--heap-growing-percent=${growthPercent(totalBytes - excessBytes, usedBytes)}`;
  });
}

function growthPercent(totalBytes: number, usedBytes: number): number {
  if (totalBytes > HEAP_BYTES) return 30;
  return usedBytes < SMALL_HEAP_BYTES ? 300 : 100;
}

/** Re-evaluates a V8 flag after each collection, because that is when V8 reads its growth limits. */
function setAfterCollections(choose: () => string): void {
  let chosen: string | undefined;
  const adjust = (): void => {
    const flag = choose();
    if (flag === chosen) return;
    chosen = flag;
    setV8Flag(flag);
  };
  new PerformanceObserver(adjust).observe({ entryTypes: ['gc'] });
  adjust();
}

/**
 * Keeps V8's young generation small, like `node --max-semi-space-size=4`. That flag is read only at startup, so this
 * adjusts the growth factor instead, which V8 reads whenever it grows the semi-spaces after a collection. Does nothing
 * if the process was started with an explicit size. Growth during startup remains until {@link collectAfterBursts}.
 */
export function keepYoungGenerationSmall(): void {
  if (/semi[-_]space/.test([...process.execArgv, process.env['NODE_OPTIONS']].join(' '))) return;
  setAfterCollections(() => `--semi-space-growth-factor=${semiSpaceBytes() < SEMI_SPACE_BYTES ? 2 : 1}`);
}

let isToolLimited = false;

/** Gives a tool that processes a whole log the memory limits of a node, so that it fits the same container. */
export function limitHeapOfTool(): void {
  if (isToolLimited) return;
  isToolLimited = true;
  keepYoungGenerationSmall();
  keepHeapBounded();
  void releaseFreedMemory();
}

function youngSpace(): HeapSpaceInfo | undefined {
  return getHeapSpaceStatistics().find(({ space_name: name }) => name === 'new_space');
}

/**
 * Returns the capacity of one semi-space. The young generation's size is no measure of it, because V8 adds pages only
 * as they fill. The result is rounded to whole MiB.
 */
function semiSpaceBytes(): number {
  const { space_used_size: usedBytes = 0, space_available_size: availableBytes = 0 } = youngSpace() ?? {};
  return Math.round((usedBytes + availableBytes) / 2 ** 20) * 2 ** 20;
}

/**
 * Lowers the threshold of V8's optimizing compiler, which by default waits for thousands of calls. A node calls
 * hundreds of small functions once per log entry, so it would need minutes of full load to reach its speed.
 */
export function optimiseEarly(): void {
  setV8Flag('--invocation-count-for-turbofan=600');
}

const SAMPLE_MS = 8000;
/**
 * A process is busy if its CPU share between two samples exceeds both this value and half of the burst's peak, or if it
 * grows by `BUSY_BYTES`. A forced collection also discards optimized code, which slows a node by a third for a few
 * seconds. That would hurt under steady load, but not at half of the peak.
 */
const BUSY_SHARE = 0.1;
const BUSY_BYTES = 16 * 1024 * 1024;
/**
 * The numbers of idle samples after which to collect garbage. A lull of under half a minute must not slow down the next
 * burst. The second collection frees memory that timeouts released.
 */
const COLLECT_AFTER_SAMPLES = [4, 5];
/** A collection blocks the event loop for up to a millisecond per megabyte, so larger heaps are left to V8. */
const COLLECTED_HEAP_BYTES_MAX = 2 * HEAP_BYTES;

/**
 * Releases the memory of a burst within a minute. V8 collects old garbage only when it needs the space, which takes
 * minutes in a mostly idle process.
 */
export function collectAfterBursts(lookMs = SAMPLE_MS): void {
  const bursts = new BurstDetector();
  let before = usage();
  setInterval(() => {
    const { processorMs, bytes } = usage();
    const share = (processorMs - before.processorMs) / lookMs;
    if (bursts.sample(share, bytes - before.bytes) && isWorthCollecting(share)) collect();
    before = usage();
  }, lookMs).unref();
}

/** A working node collects a small heap by itself within seconds, without a pause and without losing optimized code. */
function isWorthCollecting(share: number): boolean {
  const { total_heap_size: totalBytes, used_heap_size: usedBytes } = getHeapStatistics();
  return usedBytes < COLLECTED_HEAP_BYTES_MAX && (share <= BUSY_SHARE || totalBytes > HEAP_BYTES);
}

/** Detects the end of a burst of work. */
export class BurstDetector {
  private peakShare = 0;
  private quietSamples = 0;

  /** Records the CPU share and memory growth since the last sample. Returns true if it is time to collect. */
  sample(share: number, grownBytes: number): boolean {
    this.peakShare = Math.max(this.peakShare, share);
    const isBusy = share > Math.max(BUSY_SHARE, this.peakShare / 2) || grownBytes > BUSY_BYTES;
    this.quietSamples = isBusy ? 0 : this.quietSamples + 1;
    if (this.quietSamples === COLLECT_AFTER_SAMPLES.at(-1)) this.peakShare = 0;
    return COLLECT_AFTER_SAMPLES.includes(this.quietSamples);
  }
}

function usage(): { readonly processorMs: number; readonly bytes: number } {
  const { user, system } = process.cpuUsage();
  const { total_heap_size: heapBytes, external_memory: otherBytes } = getHeapStatistics();
  return { processorMs: (user + system) / 1000, bytes: heapBytes + otherBytes };
}

/** GC observers run only between event loop iterations, so the young generation may have doubled several times. */
function collect(): void {
  if (semiSpaceBytes() > 1.5 * SEMI_SPACE_BYTES && process.features.inspector) void collectAndShrink();
  else collectGarbage();
}

/** Only the inspector can request a collection that shrinks the young generation. It takes twice as long. */
async function collectAndShrink(): Promise<void> {
  const { Session } = await import('node:inspector');
  const session = new Session();
  session.connect();
  // Disconnecting inside the inspector's callback would hang.
  session.post('HeapProfiler.collectGarbage', () => setImmediate(() => session.disconnect()));
}
