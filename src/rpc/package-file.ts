import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { assert } from '../base/index.js';

/** Finds a file by its path from the package's root: two folders up when run from source, three when built. */
export function packageFile(path: string): string {
  for (let folder = dirname(fileURLToPath(import.meta.url)); ; folder = dirname(folder)) {
    if (existsSync(join(folder, path))) return join(folder, path);
    assert(folder !== dirname(folder), `the package lacks ${path}; install it again`);
  }
}
