import { spawn } from 'node:child_process';

/** @typedef {Record<'add' | 'delete', (child: import('node:child_process').ChildProcess) => unknown>} Children */

/**
 * Runs a program, sends its output to stderr and resolves with its exit code. `children` lists it in the lock file
 * while it runs, so that an install that outlives its parent still holds the lock.
 * @param {string} command
 * @param {string[]} args
 * @param {{ cwd: string, children: Children }} options
 * @returns {Promise<number | string>}
 */
export async function run(command, args, { cwd, children }) {
  const child = spawn(command, args, { cwd, stdio: ['ignore', process.stderr, process.stderr] });
  const ended = new Promise((resolve, reject) => {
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
