import { join } from 'node:path';
import { ignoreFailure, LIMITS } from '../../base/index.ts';
import type { Clock, Logger, Timer } from '../../raft-group/index.ts';
import type { Disk } from './disk.ts';
import { type DiskOperation, watchedDisk } from './watched-disk.ts';

/** A long operation may take this many times as long as a short one. */
const LONG_FACTOR = 4;
const PAGE = new Uint8Array(4096).fill(1);

/** A period that begins when an operation is overdue, and ends when the disk responds promptly again. */
export interface DiskHang {
  /** The first overdue operation. */
  readonly operation: DiskOperation;
  /** The time since that operation began. */
  durationMs: number;
  /** The longest wait during this period, scaled to a short operation. */
  longestMs: number;
}

/**
 * Detects a disk that stops responding, from the age of its oldest unfinished operation. It uses only a timer, because
 * hung calls may hold all of libuv's threads. Time is counted in ticks, so a paused process adds only one.
 */
export class DiskMonitor {
  hang: DiskHang | undefined;
  /** Called at each tick during a hang, and once when it has ended. */
  onCheck: () => void = () => undefined;
  /** The directory for test writes, on a watched disk. It is set once the node holds the lock. */
  directory: { readonly disk: Disk; readonly path: string } | undefined;
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly pending = new Set<DiskOperation>();
  private timer: Timer | undefined;
  private probing: Promise<number> | undefined;
  private isStopped = false;

  constructor(clock: Clock, logger: Logger) {
    this.clock = clock;
    this.logger = logger;
  }

  /** Returns a view of `disk` whose operations are monitored. */
  watch(disk: Disk): Disk {
    return watchedDisk(disk, (operation, result) => {
      const finish = (): boolean => this.pending.delete(operation);
      this.pending.add(operation);
      result.then(finish, finish);
      this.schedule();
      return result;
    });
  }

  /** Describes the current hang to an operator. */
  get problem(): string | undefined {
    if (this.hang === undefined) return undefined;
    const { verb, path } = this.hang.operation;
    // An operation's age includes its time in libuv's queue.
    const otherCause = "if the disk is healthy, other work in this process keeps libuv's thread pool busy";
    return `the disk hangs: ${verb} ${path} did not finish within ${LIMITS.diskHangMs / 1000} s; ${otherCause}`;
  }

  /** Measures a small durable write. Concurrent callers share it, so a hung disk blocks only one thread. */
  probeMs(): Promise<number> {
    this.probing ??= this.probe().finally(() => {
      this.probing = undefined;
    });
    return this.probing;
  }

  /** Whether a test write returns promptly, and nothing else is late. A write that fails has also returned. */
  async respondsPromptly(): Promise<boolean> {
    const probeMs = (await this.probeMs().catch(ignoreFailure)) ?? 0;
    return probeMs < LIMITS.diskHangMs / 2 && !this.hasLateOperation;
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private get hasLateOperation(): boolean {
    return [...this.pending].some((operation) => scaledWaitMs(operation) > LIMITS.diskHangMs / 2);
  }

  private async probe(): Promise<number> {
    if (this.directory === undefined) return 0;
    const { disk } = this.directory;
    const path = join(this.directory.path, 'sync-probe.tmp');
    const startMs = this.clock.nowMs();
    try {
      await disk.writeFile(path, PAGE);
      return this.clock.nowMs() - startMs;
    } finally {
      await disk.remove(path);
    }
  }

  private schedule(): void {
    if (!this.isStopped) this.timer ??= this.clock.after(LIMITS.diskCheckMs, () => this.tick());
  }

  private tick(): void {
    this.timer = undefined;
    if (this.hang !== undefined) this.hang.durationMs += LIMITS.diskCheckMs;
    for (const operation of this.pending) {
      const waitedMs = scaledWaitMs(operation);
      if (this.hang !== undefined) this.hang.longestMs = Math.max(this.hang.longestMs, waitedMs);
      else if (waitedMs >= LIMITS.diskHangMs) this.begin(operation);
      operation.waitedMs += LIMITS.diskCheckMs;
    }
    if (this.pending.size > 0 || this.hang !== undefined) this.schedule();
    if (this.hang === undefined) return;
    this.onCheck();
    if (this.probing === undefined && !this.hasLateOperation) void this.endIfRecovered(this.hang);
  }

  private begin(operation: DiskOperation): void {
    this.hang = { operation, durationMs: operation.waitedMs, longestMs: LIMITS.diskHangMs };
    this.logger.error({ path: operation.path }, `${this.problem}; see "Disk hanging" in docs/operations/runbook.md`);
  }

  /** A finished operation is not enough, or a very slow disk would begin and end a hang with every write. */
  private async endIfRecovered(hang: DiskHang): Promise<void> {
    if (!(await this.respondsPromptly()) || this.hang !== hang || this.isStopped) return;
    this.hang = undefined;
    this.logger.info({ durationMs: hang.durationMs }, 'the disk responds again');
    this.onCheck();
  }
}

function scaledWaitMs({ waitedMs, isLong }: DiskOperation): number {
  return isLong ? waitedMs / LONG_FACTOR : waitedMs;
}
