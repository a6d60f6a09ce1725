import { createRequire } from 'node:module';
import { join } from 'node:path';
import type * as Client from '../../src/client/index.ts';

/** Returns `flotilla/client` of a built checkout, so that a benchmark measures the bundle that users load. */
export function builtClient(checkout: string): typeof Client {
  return createRequire(import.meta.url)(join(checkout, 'dist/client.cjs'));
}
