import { runInNewContext } from 'node:vm';
import { setV8Flag } from './v8-flags.ts';

/** Well below the growth of external memory at which V8 starts a full collection. */
const DROPPED_BYTES_MAX = 4 * 1024 * 1024;

let gc = globalThis.gc;
let droppedBytes = 0;

function collector(): typeof gc {
  if (gc === undefined && setV8Flag('--expose-gc')) gc = runInNewContext('gc');
  return gc;
}

/** Forces a full garbage collection of this thread's heap. An untested version of Node.js needs `--expose-gc`. */
export function collectGarbage(): void {
  collector()?.();
}

/**
 * Reports buffers that were used only briefly. A bulk transfer allocates too few objects to cause minor collections, so
 * V8 would free its buffers with full ones, which cost as much CPU time as the transfer itself.
 */
export function noteDroppedBuffers(bytes: number): void {
  droppedBytes += bytes;
  if (droppedBytes < DROPPED_BYTES_MAX) return;
  droppedBytes = 0;
  collector()?.({ type: 'minor' });
}

/**
 * Works around https://github.com/nodejs/node/issues/54918. At exit, the main thread waits for V8's compiler threads.
 * If the heap is due for a collection, they wait for the main thread to run it, and the process hangs. A last
 * collection releases them and leaves room for their remaining allocations.
 */
export function preventExitDeadlock(): void {
  process.on('exit', collectGarbage);
}
