import { readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { EXIT } from '../io/output.js';

/** How often a node that npm started looks whether npm is still there. */
const PARENT_CHECK_MS = 500;

/**
 * A terminal sends Ctrl-C to npm and to the node, and npm hands it on: the same signal again within this time is not a
 * second wish.
 */
export const FORWARDED_SIGNAL_MS = 250;

/** Whether the command cleans up and exits by itself when npm is gone. */
let handlesStop = false;

/**
 * Resolves, with the reason in words, when something asks a server to stop: SIGTERM and SIGINT alike, SIGHUP (unless
 * `onHangUp` takes it), and the end of the launcher: its IPC channel closes, or npm is no longer the parent. A second
 * signal ends the process at once, with 128 + its number.
 */
export function stopRequest(onHangUp?: () => void): Promise<string> {
  handlesStop = true;
  const launched = startedByNpm() || process.channel !== undefined;
  let lastSignalMs: number | undefined;
  return new Promise((resolve) => {
    const onSignal = (signal: 'SIGTERM' | 'SIGINT' | 'SIGHUP'): void => {
      const nowMs = performance.now();
      if (lastSignalMs !== undefined && !(launched && nowMs - lastSignalMs < FORWARDED_SIGNAL_MS))
        process.exit(128 + constants.signals[signal]);
      lastSignalMs ??= nowMs;
      resolve(signal);
    };
    process.on('SIGTERM', onSignal);
    process.on('SIGINT', onSignal);
    process.on('SIGHUP', onHangUp ?? onSignal);
    process.on('disconnect', () => resolve('the process that started this node closed its channel'));
    onNpmGone(() => resolve('npm, which started this node, has exited'));
  });
}

/** How long a command that was interrupted waits for what is under way … */
const INTERRUPTED_MS = 2000;
/** … and to end, whatever holds it up. */
const ENDED_MS = 3000;

/**
 * Calls `stop` at the first Ctrl-C. A reader that has stalled may keep the command from its end: a second Ctrl-C, or
 * some time, ends it all the same.
 */
export function onInterrupt(stop: () => void, exitCode: number): void {
  let firstMs: number | undefined;
  process.on('SIGINT', () => {
    const nowMs = performance.now();
    // npx hands on the Ctrl-C that the terminal has sent us already.
    if (firstMs !== undefined && nowMs - firstMs > FORWARDED_SIGNAL_MS) process.exit(exitCode);
    if (firstMs !== undefined) return;
    firstMs = nowMs;
    setTimeout(() => process.exit(exitCode), ENDED_MS);
    stop();
  });
}

/** Runs `work`. Ctrl-C aborts `stop`; then it waits for what is under way, and only for a while. */
export async function untilInterrupted(stop: AbortController, work: () => Promise<void>): Promise<void> {
  const late = new Promise<void>((resolve) => {
    onInterrupt(() => {
      stop.abort();
      setTimeout(resolve, INTERRUPTED_MS).unref();
    }, EXIT.interrupted);
  });
  await Promise.race([work(), late]);
}

/** A client command ends with the npm that started it, as by the SIGTERM that npm's shell keeps to itself. */
export function endWithNpm(): void {
  if (!startedByNpm()) return;
  watchParent(() => {
    if (!handlesStop) process.exit(128 + constants.signals.SIGTERM);
  });
}

/** If npm started this process, calls `onGone` once npm has exited. */
export function onNpmGone(onGone: () => void): void {
  if (startedByNpm()) watchParent(onGone);
}

function startedByNpm(): boolean {
  const { npm_lifecycle_event: lifecycleEvent, npm_execpath: execPath } = process.env;
  return lifecycleEvent !== undefined || execPath !== undefined;
}

/**
 * npm hands SIGTERM on to a shell, which may not, and which outlives a killed
 * npm: so the parent's parent is watched too, where the system tells (Linux).
 */
function watchParent(onGone: () => void): void {
  const first = lineage();
  const timer = setInterval(() => {
    if (lineage() === first) return;
    clearInterval(timer);
    onGone();
  }, PARENT_CHECK_MS);
  timer.unref();
}

function lineage(): string {
  return `${process.ppid} ${parentOf(process.ppid)}`;
}

/** Field 4 of /proc/PID/stat; the name in field 2 may hold spaces. */
function parentOf(pid: number): string {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1] ?? '';
  } catch {
    // No such system file, or the parent is just gone: its own id tells the rest.
    return '';
  }
}
