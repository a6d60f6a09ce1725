import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { seededRandom } from '../../../src/base/index.ts';

/** Replaces the sources of this process's ids and jitter, so that a seed replays its run. */
export function seedEntropy(seed: number): void {
  const random = seededRandom(seed);
  const fill = <View extends ArrayBufferView>(view: View): View => {
    const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
    for (let at = 0; at < bytes.length; at++) bytes[at] = random() * 256;
    return view;
  };
  Math.random = random;
  Object.assign(globalThis.crypto, { getRandomValues: fill });
  Object.assign(crypto, {
    randomBytes: (size: number) => fill(Buffer.alloc(size)),
    randomInt: (first: number, end?: number) =>
      end === undefined ? Math.floor(random() * first) : first + Math.floor(random() * (end - first)),
  });
  syncBuiltinESMExports();
}
