import { type ChildProcess, spawn } from 'node:child_process';

export type Children = Record<'add' | 'delete', (child: ChildProcess) => unknown>;

/**
 * Runs a program, sends its output to stderr and resolves with its exit code. `children` lists it in the lock file
 * while it runs, so that an install that outlives its parent still holds the lock.
 */
export async function run(
  command: string,
  args: string[],
  { cwd, children }: { cwd: string; children: Children },
): Promise<number | string> {
  const child = spawn(command, args, { cwd, stdio: ['ignore', process.stderr, process.stderr] });
  const ended = new Promise<number | string>((resolve, reject) => {
    child.once('error', (error) => reject(new Error(`failed to start ${command}: ${error.message}`)));
    child.once('close', (code, signal) => resolve(code ?? `killed by ${signal}`));
  });
  children.add(child);
  try {
    return await ended;
  } finally {
    children.delete(child);
  }
}
