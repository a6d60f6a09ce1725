import { type BigIntStats, fstatSync, statSync } from 'node:fs';
import { setImmediate as turn } from 'node:timers/promises';

/**
 * Whether stdin holds data that the command is about to ignore. It never waits, and never reads a stream that the
 * parent process shares, such as the input of a `while read` loop. `isExpected` is whether the command has no
 * other data.
 */
export async function pipedInput(isExpected: boolean): Promise<'present' | 'absent' | 'unknown'> {
  const input = fstatSync(0, { bigint: true });
  if (!(input.isFIFO() || input.isSocket() || (input.isFile() && input.size > 0))) return 'absent';
  if (mayBeShared(input)) return 'unknown';
  if (input.isFile()) return 'present';
  // Assume that a shell pipe will deliver data, because its writer may be slow. Do not assume that of a socket, which
  // programs give their children by default.
  let found = isExpected && input.isFIFO();
  process.stdin.on('error', () => undefined);
  process.stdin.once('readable', () => {
    found = process.stdin.readableLength > 0;
  });
  // The event loop polls for input at least once between two iterations.
  await turn();
  await turn();
  process.stdin.unref();
  return found ? 'present' : 'absent';
}

function mayBeShared({ dev, ino }: BigIntStats): boolean {
  try {
    const parent = statSync(`/proc/${process.ppid}/fd/0`, { bigint: true });
    return parent.dev === dev && parent.ino === ino;
  } catch {
    // Only Linux has this file.
    return true;
  }
}
