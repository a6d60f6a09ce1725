import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { assert } from '../base/index.js';

/** Resolves a path relative to the package root, which is two directories up in the source and three in a build. */
export function packageFile(path: string): string {
  for (let folder = dirname(fileURLToPath(import.meta.url)); ; folder = dirname(folder)) {
    if (existsSync(join(folder, path))) return join(folder, path);
    assert(folder !== dirname(folder), `the package lacks ${path}; install it again`);
  }
}
