import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

let gc: (() => void) | undefined;

/** Forces a full garbage collection of this thread's heap. */
export function collectGarbage(): void {
  if (gc === undefined) {
    setFlagsFromString('--expose-gc');
    gc = runInNewContext('gc');
  }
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
