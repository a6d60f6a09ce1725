import { readFileSync, write } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import type { Debugger } from 'node:inspector';
import { isatty } from 'node:tty';
import { promisify } from 'node:util';
import { workerData } from 'node:worker_threads';
import { withTimeout } from '../async/index.ts';
import { messageOf } from '../base/index.ts';
import { isWindows } from '../platform/index.ts';
import { StallDetector, type ThreadActivity } from './stall-detector.ts';
import { DEBUGGED, HEARTBEATS, type WatchdogData } from './watchdog.ts';

/** The time to wait for the main thread to pause, which it does at its next function call or loop iteration. */
const STACK_WAIT_MS = 2_000;
/** The timeout for writing the final report, because its reader may have stalled too. */
const REPORT_WAIT_MS = 1_000;
const STACK_FRAMES = 32;
/** Linux reports CPU time to user space in units of 10 ms on all platforms. */
const CLOCK_TICK_MS = 10;

const data = workerData as WatchdogData;
const stallDetector = new StallDetector(data.tickMs);

/** The main thread's id equals the process id. */
const MAIN_THREAD = `/proc/self/task/${process.pid}`;

/** The status that a shell or an init process reports for SIGABRT. */
const ABORTED_STATUS = 134;

/**
 * Linux drops the signals that process 1 sends to itself, even SIGKILL, and `process.exit` ends only this thread. The
 * C library is loaded in advance, because a hung process may be unable to read files.
 */
const exitProcess = process.pid === 1 ? (await import('koffi')).load(null).func('void _exit(int)') : undefined;

const ticking = setInterval(() => {
  // A debugger can pause the process at any time, so do not count that as a hang.
  if (Atomics.load(data.shared, DEBUGGED) !== 0) return;
  const stalledMs = stallDetector.tick(Atomics.load(data.shared, HEARTBEATS), activityOfMainThread);
  if (stalledMs < data.timeoutMs) return;
  clearInterval(ticking);
  void end(stalledMs);
}, data.tickMs);

/** Reports where the main thread hangs, then terminates the process even if the report fails. */
async function end(stalledMs: number): Promise<void> {
  try {
    // Read the thread state first, because the inspector pauses the thread.
    const thread = data.watchesMainThread ? mainThreadState() : undefined;
    const stack = data.watchesMainThread && process.features.inspector ? await stackOfMainThread() : undefined;
    await withTimeout(REPORT_WAIT_MS, report(stalledMs, { stack, thread, rssBytes: process.memoryUsage.rss() }));
  } catch (error) {
    await withTimeout(
      REPORT_WAIT_MS,
      writeTo(2, `error: the watchdog could not determine where the main thread hangs: ${messageOf(error)}\n`),
    );
  } finally {
    endProcess();
  }
}

/** Uses SIGABRT, since no JavaScript signal handler can run. It leaves a core dump if those are enabled. */
function endProcess(): void {
  exitProcess?.(ABORTED_STATUS);
  if (!isWindows()) process.kill(process.pid, 'SIGABRT');
  // Fall back to SIGKILL in case the host program handles SIGABRT.
  setTimeout(() => process.kill(process.pid, 'SIGKILL'), isWindows() ? 0 : REPORT_WAIT_MS);
}

interface HangReport {
  /** Innermost frame first. Undefined if the thread is not in JavaScript that can be paused. */
  readonly stack: readonly string[] | undefined;
  readonly thread: ThreadState | undefined;
  readonly rssBytes: number;
}

async function report(stalledMs: number, place: HangReport): Promise<void> {
  const { stack, thread = {} } = place;
  const seconds = Math.round(stalledMs / 100) / 10;
  const message = `the main thread has hung for ${seconds} s; the watchdog is terminating the node`;
  const where = stack === undefined ? 'in native code' : `at ${stack.join(', called by ')}`;
  const lastWords = `error: ${message}; it is ${where}; ${JSON.stringify(thread)}\n`;
  const { actor, logDestination } = data;
  const time = new Date().toISOString();
  const line = `${JSON.stringify({ level: 'fatal', time, actor, module: 'node', ...place, msg: message })}\n`;
  const words = [writeTo(2, lastWords)];
  if (logDestination?.kind === 'file') words.push(appendFile(logDestination.path, line));
  // Skip stdout on a terminal, which would show the report twice.
  else if (logDestination?.kind === 'stdout' && !isatty(1)) words.push(writeTo(1, line));
  else if (logDestination?.kind === 'descriptor')
    words.push(writeTo(logDestination.descriptor, logDestination.readable ? lastWords : line));
  await Promise.allSettled(words);
}

/** Writes through the libuv thread pool, so that a stalled reader cannot block this thread. */
async function writeTo(descriptor: number, text: string): Promise<void> {
  await promisify(write)(descriptor, text);
}

/**
 * Returns the main thread's JavaScript stack, innermost frame first, or undefined if the thread does not pause. Work or
 * waiting inside V8 is attributed to the calling frame. The inspector runs in process and opens no port.
 */
async function stackOfMainThread(): Promise<string[] | undefined> {
  const { Session } = await import('node:inspector');
  const session = new Session();
  session.connectToMainThread();
  const files = new Map<string, string>();
  session.on('Debugger.scriptParsed', ({ params }) => files.set(params.scriptId, params.url));
  const paused = new Promise<readonly Debugger.CallFrame[]>((resolve) => {
    session.once('Debugger.paused', ({ params }) => resolve(params.callFrames));
  });
  session.post('Debugger.enable');
  session.post('Debugger.pause');
  const frames = await withTimeout(STACK_WAIT_MS, paused);
  return frames
    ?.slice(0, STACK_FRAMES)
    .map(({ functionName, location: { scriptId, lineNumber, columnNumber = 0 } }) => {
      const name = functionName === '' ? '(anonymous)' : functionName;
      return `${name} (${files.get(scriptId) ?? ''}:${lineNumber + 1}:${columnNumber + 1})`;
    });
}

/** Returns undefined if the system has no /proc. */
function activityOfMainThread(): ThreadActivity | undefined {
  const stat = data.watchesMainThread ? contentOf('stat') : undefined;
  if (stat === undefined) return undefined;
  // Field 2, the command name, can contain spaces and parentheses. The text after it starts with field 3.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const state = fields[0] ?? '';
  const userTicks = fields[11];
  const systemTicks = fields[12];
  return { state, cpuMs: (Number(userTicks) + Number(systemTicks)) * CLOCK_TICK_MS };
}

interface ThreadState extends Partial<ThreadActivity> {
  readonly kernelFunction: string | undefined;
  readonly systemCall: string | undefined;
}

/** Reads from /proc whether the main thread is running or waiting, and what it is waiting for. */
function mainThreadState(): ThreadState {
  return { ...activityOfMainThread(), kernelFunction: contentOf('wchan'), systemCall: contentOf('syscall') };
}

function contentOf(name: string): string | undefined {
  try {
    return readFileSync(`${MAIN_THREAD}/${name}`, 'utf8').trim();
  } catch {
    // The file does not exist on this system, or this user may not read it.
    return undefined;
  }
}
