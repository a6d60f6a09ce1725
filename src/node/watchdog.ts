import { extname } from 'node:path';
import { isMainThread, Worker } from 'node:worker_threads';
import { messageOf } from '../base/index.ts';
import type { Logger } from '../raft-group/index.ts';
import type { LogDestination } from '../telemetry/index.ts';

/** The number of heartbeats within one watchdog timeout. */
const HEARTBEATS_PER_TIMEOUT = 10;
/** The maximum heartbeat interval, however long the timeout is. Each heartbeat wakes an idle process twice. */
const HEARTBEAT_PERIOD_MS_MAX = 1_000;

/** Indexes into the memory that both threads share. */
export const HEARTBEATS = 0;
export const DEBUGGED = 1;

export interface WatchdogOptions {
  readonly timeoutMs: number;
  readonly actor: number;
  /** The destination of the final log line. If undefined, the report goes only to stderr. */
  readonly logDestination: LogDestination | undefined;
}

/** The data passed to the watchdog thread. */
export interface WatchdogData extends WatchdogOptions {
  readonly shared: Int32Array;
  readonly tickMs: number;
  /** Whether the watched thread is the main thread, for which /proc and the inspector provide more detail. */
  readonly watchesMainThread: boolean;
}

/**
 * Terminates the process if the thread that started the watchdog hangs, meaning that it runs or blocks without
 * returning to its event loop. A hung node handles no requests or signals, and can block clients and peers until it is
 * killed.
 *
 * The watchdog runs on a separate thread, logs where the watched thread hangs and raises SIGABRT. On restart, the
 * node verifies its data as after any crash.
 */
export class Watchdog {
  private readonly worker: Worker;
  private readonly heartbeatTimer: NodeJS.Timeout;

  private constructor(worker: Worker, greeting: NodeJS.Timeout) {
    this.worker = worker;
    this.heartbeatTimer = greeting;
  }

  static async start(options: WatchdogOptions, logger: Logger): Promise<Watchdog> {
    const shared = new Int32Array(new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT));
    const tickMs = Math.min(HEARTBEAT_PERIOD_MS_MAX, options.timeoutMs / HEARTBEATS_PER_TIMEOUT);
    // Node.js builds without an inspector lack this module.
    const inspector = process.features.inspector ? await import('node:inspector') : undefined;
    const greet = (): void => {
      Atomics.add(shared, HEARTBEATS, 1);
      Atomics.store(shared, DEBUGGED, inspector?.url() === undefined ? 0 : 1);
    };
    greet();
    const workerData: WatchdogData = { ...options, shared, tickMs, watchesMainThread: isMainThread };
    const worker = new Worker(new URL(`./watchdog-thread${extname(import.meta.url)}`, import.meta.url), {
      name: 'watchdog',
      workerData,
      // Do not inherit the host's preloaded modules or limits.
      env: {},
      execArgv: [],
      resourceLimits: { maxOldGenerationSizeMb: 32, maxYoungGenerationSizeMb: 2 },
    });
    worker.on('error', (error) =>
      logger.error({ reason: messageOf(error) }, 'the watchdog exited; hangs will no longer be detected'),
    );
    worker.unref();
    return new Watchdog(worker, setInterval(greet, tickMs).unref());
  }

  /** Resolves when the watchdog thread has exited. */
  async stop(): Promise<void> {
    clearInterval(this.heartbeatTimer);
    await this.worker.terminate();
  }
}
