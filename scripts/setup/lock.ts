import type { ChildProcess } from 'node:child_process';
import { linkSync, mkdirSync, readFileSync, renameSync, rmdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

interface Owner {
  readonly host: string;
  readonly processes: readonly { readonly pid: number; readonly started: string }[];
}

const POLL_MS = 200;
/** Recovering a stale lock takes milliseconds, so a recovery this old has crashed. */
const RECOVERY_MS = 10_000;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'];

/**
 * Runs `work` under a lock on the directory. The lock file lists its owner and the owner's child processes. It is taken
 * over once they have all exited, so a killed setup never blocks the next one. A signal is forwarded to the children,
 * and raised again after the lock is released.
 */
export async function withLock(
  folder: string,
  log: (message: string) => void,
  work: (children: OwnedChildren) => Promise<void>,
) {
  mkdirSync(folder, { recursive: true });
  const lock = join(folder, 'lock');
  await acquire(lock, log);
  const children = new OwnedChildren(lock);
  let received: NodeJS.Signals | undefined;
  const onSignal = (signal: NodeJS.Signals) => {
    received ??= signal;
    children.kill(signal);
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  try {
    return await work(children);
  } finally {
    for (const signal of SIGNALS) process.off(signal, onSignal);
    rmSync(lock, { force: true });
    // Windows cannot send SIGHUP.
    if (received !== undefined) process.kill(process.pid, process.platform === 'win32' ? 'SIGTERM' : received);
  }
}

/** The child processes that run under the lock. They are listed in the lock file while they run. */
class OwnedChildren {
  readonly #lock: string;
  readonly #running = new Set<ChildProcess>();
  #signal: NodeJS.Signals | undefined;

  constructor(lock: string) {
    this.#lock = lock;
  }

  add(child: ChildProcess): void {
    this.#running.add(child);
    this.#note();
    // The signal may have arrived during an earlier step that had no child process.
    if (this.#signal !== undefined) child.kill(this.#signal);
  }

  delete(child: ChildProcess): void {
    this.#running.delete(child);
    this.#note();
  }

  kill(signal: NodeJS.Signals): void {
    this.#signal = signal;
    for (const child of this.#running) child.kill(signal);
  }

  #note(): void {
    const pids = [...this.#running].map((child) => child.pid).filter((pid) => pid !== undefined);
    const next = `${this.#lock}.${process.pid}`;
    writeFileSync(next, describe([process.pid, ...pids]));
    renameSync(next, this.#lock);
  }
}

async function acquire(lock: string, log: (message: string) => void): Promise<void> {
  // Create the lock with a hard link, so that it never exists without its owner's details.
  const mine = `${lock}.${process.pid}`;
  let told = false;
  for (;;) {
    writeFileSync(mine, describe([process.pid]));
    try {
      linkSync(mine, lock);
      return;
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') throw error;
    } finally {
      rmSync(mine, { force: true });
    }
    const owner = read(lock);
    if (owner === undefined) continue;
    if (isGone(owner)) {
      if (removeDead(lock)) continue;
    } else if (!told) {
      told = true;
      log(
        `waiting for another setup of this checkout (process ${owner.processes[0]?.pid} on ${owner.host}; ` +
          `lock: ${lock})`,
      );
    }
    await sleep(POLL_MS);
  }
}

/**
 * Rechecks and removes a stale lock, one process at a time. Otherwise a second process could remove a freshly acquired
 * lock.
 */
function removeDead(lock: string): boolean {
  const recovery = `${lock}.recovery`;
  try {
    mkdirSync(recovery);
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw error;
    const age = Date.now() - (statSync(recovery, { throwIfNoEntry: false })?.mtimeMs ?? Date.now());
    if (age > RECOVERY_MS) rmSync(recovery, { recursive: true, force: true });
    return false;
  }
  try {
    const owner = read(lock);
    if (owner !== undefined && isGone(owner)) rmSync(lock, { force: true });
    return true;
  } finally {
    rmdirSync(recovery);
  }
}

function describe(pids: number[]): string {
  return JSON.stringify({ host: hostname(), processes: pids.map((pid) => ({ pid, started: startOf(pid) })) });
}

/** Returns the lock's owner, or undefined if there is no lock. An unreadable lock counts as stale. */
function read(lock: string): Owner | undefined {
  try {
    return JSON.parse(readFileSync(lock, 'utf8'));
  } catch (error) {
    return codeOf(error) === 'ENOENT' ? undefined : { host: hostname(), processes: [] };
  }
}

function isGone(owner: Owner): boolean {
  // The directory may be shared over the network, and another machine's processes are not visible here.
  if (owner.host !== hostname()) return false;
  return !owner.processes.some(({ pid, started }) => isRunning(pid) && startOf(pid) === started);
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return codeOf(error) === 'EPERM';
  }
}

/** Returns a process's start time, which distinguishes it from a later one with the same pid. Empty without /proc. */
function startOf(pid: number): string {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // Read field 22. The command name in field 2 may contain spaces.
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? '';
  } catch {
    return '';
  }
}

function codeOf(error: unknown): string | undefined {
  return (error as NodeJS.ErrnoException).code;
}
