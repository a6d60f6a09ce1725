/** Installs and loads the packages of this folder. They may be missing, so their callers declare their types. */
import { execFileSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';

export function installPeers(): void {
  // Standard output is reserved for measurements.
  execFileSync(process.execPath, [fileURLToPath(new URL('./install.ts', import.meta.url))], {
    stdio: ['ignore', process.stderr, process.stderr],
  });
}

export const requirePeer = createRequire(import.meta.url);
