/** How a server's process tunes V8. A program that embeds a node decides that for itself. */
import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/**
 * V8's young generation is two halves, of up to 16 MiB each by default. It lets buffers pile up in proportion, outside
 * of its heap: what a node holds of batches dies within milliseconds, so that larger halves only cost memory.
 */
const HALF_BYTES = 4 * 1024 * 1024;

/**
 * V8 lets what survives grow to four times as much before it collects that. Here it may double, and in a heap of
 * this size grow by a third: callers can make much that dies late, such as calls that they give up.
 */
const HEAP_BYTES = 100 * 1024 * 1024;

/**
 * A heap with less than this in use grows as V8 would have it. Buffers count towards its growth: with less room, a
 * reader of old events causes a full collection for every 30 MB of them, and gets them half as fast.
 */
const SMALL_HEAP_BYTES = 48 * 1024 * 1024;

/** See {@link HEAP_BYTES}. */
export function keepHeapBounded(): void {
  setAfterCollections(() => {
    const { total_heap_size: totalBytes, used_heap_size: usedBytes } = getHeapStatistics();
    if (totalBytes > HEAP_BYTES) return '--optimize-for-size --heap-growing-percent=30';
    return `--no-optimize-for-size --heap-growing-percent=${usedBytes < SMALL_HEAP_BYTES ? 300 : 100}`;
  });
}

/** After each collection V8 reads again how far the heap may grow: so that flag is chosen anew then. */
function setAfterCollections(choose: () => string): void {
  let chosen: string | undefined;
  const adjust = (): void => {
    const flag = choose();
    if (flag === chosen) return;
    chosen = flag;
    setFlagsFromString(flag);
  };
  new PerformanceObserver(adjust).observe({ entryTypes: ['gc'] });
  adjust();
}

/**
 * Keeps V8's young generation small, as `node --max-semi-space-size=4` does. That flag is read before the first line of
 * a program; how fast the halves grow is read whenever they do, which V8 decides after a collection. Does nothing where
 * the process was started with a size.
 */
export function keepYoungGenerationSmall(): void {
  if (/semi[-_]space/.test([...process.execArgv, process.env['NODE_OPTIONS']].join(' '))) return;
  setAfterCollections(() => `--semi-space-growth-factor=${youngBytes() < 2 * HALF_BYTES ? 2 : 1}`);
}

function youngBytes(): number {
  return getHeapSpaceStatistics().find(({ space_name: name }) => name === 'new_space')?.space_size ?? 0;
}

/**
 * Node.js 20 optimises a function after some ten thousand calls, and a node runs hundreds of small ones once for each
 * entry of the log: it was half as fast for its first minute of work. Later versions have a quicker tier in between,
 * and do not know this flag. Does nothing if the process was started with a budget.
 */
export function optimiseEarly(): void {
  if (process.execArgv.some((option) => option.startsWith('--interrupt-budget='))) return;
  if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=12000');
}

const LOOK_MS = 8000;
/**
 * A process is busy where it takes this share of a processor between two looks, and half of the most that it took
 * in this burst; or where it grows by so much. A forced collection also discards optimised code, which slows
 * a node by a third for some seconds: one with steady work would feel that, one at half of its peak does not.
 */
const BUSY_SHARE = 0.1;
const BUSY_BYTES = 16 * 1024 * 1024;
/** Counted from the last busy one. The later collection finds what time-outs have released since the first. */
const COLLECTING_LOOKS = [2, 5];
/** A collection holds the event loop for up to a millisecond a megabyte: larger heaps are left to V8. */
const COLLECTED_HEAP_BYTES_MAX = 2 * HEAP_BYTES;

/**
 * Gives back the memory of a burst within a minute. V8 collects old garbage when new garbage needs the space, which
 * takes minutes in a process that has little to do.
 */
export function collectAfterBursts(lookMs = LOOK_MS): void {
  const bursts = new Bursts();
  let before = usage();
  setInterval(() => {
    const { processorMs, bytes } = usage();
    const isDue = bursts.look((processorMs - before.processorMs) / lookMs, bytes - before.bytes);
    if (isDue && getHeapStatistics().used_heap_size < COLLECTED_HEAP_BYTES_MAX) collect();
    before = usage();
  }, lookMs).unref();
}

/** Tells when a burst of work is over. */
export class Bursts {
  private peakShare = 0;
  private quietLooks = 0;

  /** Takes the share of a processor and the growth since the last look; true where it is time to collect. */
  look(share: number, grownBytes: number): boolean {
    this.peakShare = Math.max(this.peakShare, share);
    const isBusy = share > Math.max(BUSY_SHARE, this.peakShare / 2) || grownBytes > BUSY_BYTES;
    this.quietLooks = isBusy ? 0 : this.quietLooks + 1;
    if (this.quietLooks === COLLECTING_LOOKS.at(-1)) this.peakShare = 0;
    return COLLECTING_LOOKS.includes(this.quietLooks);
  }
}

function usage(): { readonly processorMs: number; readonly bytes: number } {
  const { user, system } = process.cpuUsage();
  const { total_heap_size: heapBytes, external_memory: otherBytes } = getHeapStatistics();
  return { processorMs: (user + system) / 1000, bytes: heapBytes + otherBytes };
}

/** Observers hear of collections only between turns: in one long turn the young generation may double several times. */
function collect(): void {
  if (youngBytes() > 3 * HALF_BYTES && process.features.inspector) void collectAndShrink();
  else collectAndCompact();
}

/** Only the inspector can ask for a collection that shrinks the young generation. It takes twice as long. */
async function collectAndShrink(): Promise<void> {
  const { Session } = await import('node:inspector');
  const session = new Session();
  session.connect();
  // To disconnect while the inspector is still answering would never return.
  session.post('HeapProfiler.collectGarbage', () => setImmediate(() => session.disconnect()));
}

/** Without compaction the few objects that outlive a burst keep all of its pages. */
function collectAndCompact(): void {
  setFlagsFromString('--expose-gc');
  setFlagsFromString('--compact-on-every-full-gc');
  runInNewContext('gc()');
  setFlagsFromString('--no-compact-on-every-full-gc');
}
