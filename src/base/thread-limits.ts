const KiB = 1024;
const MiB = 1024 * KiB;

/** The limits of a node's worker threads. */
export const THREAD_LIMITS = {
  threadsMax: 64,
  /**
   * The upper limit of the default thread count. The main thread reads the log for all workers, and cannot keep many
   * more busy.
   */
  defaultThreadsMax: 8,
  /** The default thread count leaves this much memory to the rest of the node, besides its cache and open segments. */
  threadlessNodeBytes: 256 * MiB,
  /** The memory that the default count allows for each thread. One that runs filtered reads takes about 35 MiB. */
  threadBytes: 64 * MiB,
  /** The heap of one thread. Decoding the largest batch takes about 200 MiB. */
  threadHeapBytes: 384 * MiB,
  /** A thread that holds more than this after decoding a batch collects its garbage. */
  threadKeptBytes: 32 * MiB,
  threadIdleMs: 5_000,
  /** After a thread fails, reads stay on the main thread for this duration. */
  threadRestartMs: 5_000,
  /** Reads start the first thread after this many large steps in quick succession. */
  threadStartSteps: 8,
  /** Running and queued scans per thread. Any further scans run on the main thread. */
  scansPerThread: 8,
  /** A step of a read is large if it filters or encodes this many bytes, including the overhead of each event. */
  scanBytesMin: 160 * KiB,
  scanEventOverheadBytes: 256,
  /** The most events from the index that one scan takes. */
  scanGatheredEvents: 16_384,
  /** A scan returns early after this much time or output, so that other tasks get the thread. */
  scanSliceMs: 50,
  scanOutputBytes: 2 * MiB,
} as const;
