import { Semaphore } from '../../async/index.ts';
import { type DescriptorBudget, FlotillaError, LIMITS, messageOf } from '../../base/index.ts';
import { type Clock, systemClock } from '../../raft-group/index.ts';
import type { Disk, DiskBudget } from './disk.ts';
import { lacksDescriptors } from './failure-texts.ts';
import { HandlePool } from './handle-pool.ts';

/** The maximum number of concurrent operations that hold a descriptor briefly. They use the reserved descriptors. */
const BRIEF_OPERATIONS = 16;
const RETRY_MS = 50;

/** A clock with unreferenced timers, so that waiting to close an idle file does not keep the process alive. */
const backgroundClock: Pick<Clock, 'nowMs' | 'after'> = {
  nowMs: () => performance.now(),
  after(delayMs, run) {
    const timeout = setTimeout(run, delayMs).unref();
    return { cancel: () => clearTimeout(timeout) };
  },
};

export function diskBudget(
  { databases, indexFiles }: Pick<DescriptorBudget, 'databases' | 'indexFiles'>,
  clock = backgroundClock,
): DiskBudget {
  return {
    databases: new HandlePool(databases, LIMITS.replicaIdleMs, clock),
    replicaFiles: new HandlePool(databases, LIMITS.replicaIdleMs, clock),
    indexFiles,
  };
}

/**
 * Limits the files that a disk has open. If descriptors run out anyway, for example because an embedding program took
 * them, operations wait for one. They can be retried safely, since a failure to open a file loses no data.
 */
export function budgetedDisk(disk: Disk, budget: DiskBudget, clock: Clock = systemClock): Disk {
  const { openReader } = disk;
  const operations = new Semaphore(BRIEF_OPERATIONS);
  const briefly = <Result>(run: () => Promise<Result>): Promise<Result> => operations.run(() => retrying(clock, run));
  return {
    ...disk,
    budget,
    readFile: (path) => briefly(() => disk.readFile(path)),
    writeFile: (path, content) => briefly(() => disk.writeFile(path, content)),
    list: (path) => briefly(() => disk.list(path)),
    syncDirectory: (path) => briefly(() => disk.syncDirectory(path)),
    remove: (path) => retrying(clock, () => disk.remove(path)),
    openFile: (path, options) => retrying(clock, () => disk.openFile(path, options)),
    openDatabase: (path, options) => retrying(clock, () => disk.openDatabase(path, options)),
    createDatabase: (path, options) =>
      retrying(clock, async (isRetry) => {
        if (isRetry) await disk.remove(path);
        return await disk.createDatabase(path, options);
      }),
    ...(openReader && { openReader: (path: string) => briefly(() => openReader(path)) }),
  };
}

/** Retries an operation while file descriptors are exhausted. Rejects with LIMIT_REACHED after a timeout. */
export async function retrying<Result>(clock: Clock, run: (isRetry: boolean) => Promise<Result>): Promise<Result> {
  for (let waitedMs = 0; ; waitedMs += RETRY_MS) {
    try {
      return await run(waitedMs > 0);
    } catch (cause) {
      if (!lacksDescriptors(cause)) throw cause;
      if (waitedMs >= LIMITS.descriptorWaitMs) {
        const message = `the limit of open files is exhausted; raise it with "ulimit -n": ${messageOf(cause)}`;
        throw new FlotillaError('LIMIT_REACHED', message, { cause });
      }
    }
    await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
  }
}
