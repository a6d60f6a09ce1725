import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { constants } from 'node:os';
import type * as Koffi from 'koffi';
import { hasSystemCode, isWindows } from './system.ts';

/** The signals that ask a process to shut down. SIGBREAK is Ctrl-Break, which Windows service wrappers send. */
export function stopSignals(): NodeJS.Signals[] {
  return isWindows() ? ['SIGINT', 'SIGTERM', 'SIGBREAK'] : ['SIGINT', 'SIGTERM'];
}

/** Sends a signal to this process. On Windows, `process.kill` would end it without running the handlers. */
export function raise(signal: NodeJS.Signals): void {
  if (!isWindows()) process.kill(process.pid, signal);
  else if (!process.emit(signal, signal)) process.exit(128 + constants.signals[signal]);
}

/** Ends this process at once, whereas `process.exit` waits for each of libuv's threads. Returns if it is unable to. */
export function exitWithoutThreads(code: number): void {
  try {
    const koffi = createRequire(import.meta.url)('koffi') as typeof Koffi;
    koffi.load(isWindows() ? 'ucrtbase.dll' : null).func('void _exit(int)')(code);
  } catch {
    // koffi has no binary for this system.
  }
}

/** Asks a child to shut down. Windows has no signal for that, so it must also stop when its IPC channel closes. */
export function requestShutdown(child: ChildProcess): void {
  if (!isWindows()) {
    child.kill('SIGTERM');
    // The user may have paused the child.
    child.kill('SIGCONT');
  } else if (child.connected) child.disconnect();
}

/** Returns a text that changes when this process's parent exits, and on Linux also when its grandparent does. */
export function lineage(): string {
  const { ppid } = process;
  // Windows does not give an orphan a new parent.
  return `${ppid} ${isWindows() ? isRunning(ppid) : parentOf(ppid)}`;
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return !hasSystemCode(error, ['ESRCH']);
  }
}

/** Returns field 4 of /proc/PID/stat. The process name in field 2 may contain spaces. */
function parentOf(pid: number): string {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1] ?? '';
  } catch {
    // There is no /proc, or the parent has just exited, which `process.ppid` will reveal.
    return '';
  }
}
