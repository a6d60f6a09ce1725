import { runInNewContext } from 'node:vm';
import { setV8Flag } from './v8-flags.js';

let gc: (() => void) | undefined = globalThis.gc;

/** Forces a full garbage collection of this thread's heap. An untested version of Node.js needs `--expose-gc`. */
export function collectGarbage(): void {
  if (gc === undefined && setV8Flag('--expose-gc')) gc = runInNewContext('gc');
  gc?.();
}

/**
 * Works around https://github.com/nodejs/node/issues/54918. At exit, the main thread waits for V8's compiler threads.
 * If the heap is due for a collection, they wait for the main thread to run it, and the process hangs. A last
 * collection releases them and leaves room for their remaining allocations.
 */
export function preventExitDeadlock(): void {
  process.on('exit', collectGarbage);
}
