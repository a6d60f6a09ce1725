import { linkSync, mkdirSync, readFileSync, renameSync, rmdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

/** @import { ChildProcess } from 'node:child_process' */
/** @typedef {{ host: string, processes: { pid: number, started: string }[] }} Owner */

const POLL_MS = 200;
/** Recovering a stale lock takes milliseconds, so a recovery this old has crashed. */
const RECOVERY_MS = 10_000;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'];

/**
 * Runs `work` under a lock on the directory. The lock file lists its owner and the owner's child processes. It is taken
 * over once they have all exited, so a killed setup never blocks the next one. A signal is forwarded to the children,
 * and raised again after the lock is released.
 * @param {string} folder
 * @param {(message: string) => void} log
 * @param {(children: OwnedChildren) => Promise<void>} work
 */
export async function withLock(folder, log, work) {
  mkdirSync(folder, { recursive: true });
  const lock = join(folder, 'lock');
  await acquire(lock, log);
  const children = new OwnedChildren(lock);
  let received;
  /** @param {NodeJS.Signals} signal */
  const onSignal = (signal) => {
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
  #lock;
  /** @type {Set<ChildProcess>} */
  #running = new Set();
  /** @type {NodeJS.Signals | undefined} */
  #signal;

  /** @param {string} lock */
  constructor(lock) {
    this.#lock = lock;
  }

  /** @param {ChildProcess} child */
  add(child) {
    this.#running.add(child);
    this.#note();
    // The signal may have arrived during an earlier step that had no child process.
    if (this.#signal !== undefined) child.kill(this.#signal);
  }

  /** @param {ChildProcess} child */
  delete(child) {
    this.#running.delete(child);
    this.#note();
  }

  /** @param {NodeJS.Signals} signal */
  kill(signal) {
    this.#signal = signal;
    for (const child of this.#running) child.kill(signal);
  }

  #note() {
    const pids = [...this.#running].map((child) => child.pid).filter((pid) => pid !== undefined);
    const next = `${this.#lock}.${process.pid}`;
    writeFileSync(next, describe([process.pid, ...pids]));
    renameSync(next, this.#lock);
  }
}

/**
 * @param {string} lock
 * @param {(message: string) => void} log
 */
async function acquire(lock, log) {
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
 * @param {string} lock
 */
function removeDead(lock) {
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

/** @param {number[]} pids */
function describe(pids) {
  return JSON.stringify({ host: hostname(), processes: pids.map((pid) => ({ pid, started: startOf(pid) })) });
}

/**
 * Returns the lock's owner, or undefined if there is no lock. An unreadable lock counts as stale.
 * @param {string} lock
 * @returns {Owner | undefined}
 */
function read(lock) {
  try {
    return JSON.parse(readFileSync(lock, 'utf8'));
  } catch (error) {
    return codeOf(error) === 'ENOENT' ? undefined : { host: hostname(), processes: [] };
  }
}

/** @param {Owner} owner */
function isGone(owner) {
  // The directory may be shared over the network, and another machine's processes are not visible here.
  if (owner.host !== hostname()) return false;
  return !owner.processes.some(({ pid, started }) => isRunning(pid) && startOf(pid) === started);
}

/** @param {number} pid */
function isRunning(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return codeOf(error) === 'EPERM';
  }
}

/**
 * Returns a process's start time, which distinguishes it from a later one with the same pid. Empty without /proc.
 * @param {number} pid
 */
function startOf(pid) {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // Read field 22. The command name in field 2 may contain spaces.
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? '';
  } catch {
    return '';
  }
}

/** @param {unknown} error */
function codeOf(error) {
  return /** @type {NodeJS.ErrnoException} */ (error).code;
}
