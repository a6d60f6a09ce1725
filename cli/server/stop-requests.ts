import { constants } from 'node:os';
import { lineage, raise, stopSignals } from '../../src/platform/index.ts';
import { EXIT } from '../io/output.ts';

/** How often a process started by npm checks whether npm is still running. */
const PARENT_CHECK_MS = 500;

/** A terminal sends Ctrl-C to both npm and the node, and npm forwards it. Signals within this time count as one. */
export const FORWARDED_SIGNAL_MS = 250;

/** Whether the command handles npm's exit itself, with a clean shutdown. */
let handlesStop = false;

/**
 * Resolves with a reason when a stop is requested: on SIGTERM, SIGINT, SIGHUP (unless `onHangUp` handles it), or when
 * the launcher exits, which closes its IPC channel or changes the parent process. A second signal exits immediately
 * with code 128 plus the signal number.
 */
export function stopRequest(onHangUp?: () => void): Promise<string> {
  handlesStop = true;
  const launched = startedByNpm() || process.channel !== undefined;
  let lastSignalMs: number | undefined;
  return new Promise((resolve) => {
    const onSignal = (signal: NodeJS.Signals): void => {
      const nowMs = performance.now();
      if (lastSignalMs !== undefined && !(launched && nowMs - lastSignalMs < FORWARDED_SIGNAL_MS))
        process.exit(128 + constants.signals[signal]);
      lastSignalMs ??= nowMs;
      resolve(signal);
    };
    for (const signal of stopSignals()) process.on(signal, onSignal);
    process.on('SIGHUP', onHangUp ?? onSignal);
    process.on('disconnect', () => resolve('the process that started this node closed its channel'));
    onNpmGone(() => resolve('npm, which started this node, has exited'));
  });
}

/** How long an interrupted command waits for in-flight work. */
const INTERRUPTED_MS = 2000;
/** How long after an interrupt the process is forced to exit. */
const ENDED_MS = 3000;
const TERMINATED = 128 + constants.signals.SIGTERM;

/**
 * Calls `stop` on the first Ctrl-C. A stalled reader can keep the command from finishing, so a second Ctrl-C or a
 * timeout forces the exit.
 */
export function onInterrupt(stop: () => void, exitCode: number, signal: NodeJS.Signals = 'SIGINT'): void {
  let firstMs: number | undefined;
  process.on(signal, () => {
    const nowMs = performance.now();
    // npx forwards the Ctrl-C that the terminal has already delivered.
    if (firstMs !== undefined && nowMs - firstMs > FORWARDED_SIGNAL_MS) process.exit(exitCode);
    if (firstMs !== undefined) return;
    firstMs = nowMs;
    setTimeout(() => process.exit(exitCode), ENDED_MS);
    stop();
  });
}

/**
 * Runs `work`. Ctrl-C, SIGTERM or the exit of npm aborts `stop`, after which in-flight work gets a short grace period.
 * Resolves to the exit code if that happened.
 */
export async function untilInterrupted(stop: AbortController, work: () => Promise<void>): Promise<number | undefined> {
  handlesStop = true;
  let exitCode: number | undefined;
  const late = Promise.withResolvers<void>();
  const interruptOn = (signal: NodeJS.Signals, code: number): void => {
    const interrupt = (): void => {
      exitCode ??= code;
      stop.abort();
      setTimeout(late.resolve, INTERRUPTED_MS).unref();
    };
    onInterrupt(interrupt, code, signal);
  };
  interruptOn('SIGINT', EXIT.interrupted);
  interruptOn('SIGTERM', TERMINATED);
  onNpmGone(() => stop.signal.aborted || raise('SIGTERM'));
  await Promise.race([work(), late.promise]);
  return exitCode;
}

/** Exits a client command when the npm that started it exits, because npm's shell does not forward SIGTERM. */
export function endWithNpm(): void {
  if (!startedByNpm()) return;
  watchParent(() => {
    if (!handlesStop) process.exit(TERMINATED);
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
 * npm forwards SIGTERM to a shell, which may not pass it on and outlives a killed npm. On Linux, the grandparent
 * process is therefore watched too.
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
