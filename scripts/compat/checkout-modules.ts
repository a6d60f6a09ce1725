/**
 * Loads the modules of any checkout. Node.js runs the sources of this one, while releases up to 0.8.0 must be compiled
 * into `dist` first.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

/** Whether Node.js can run the checkout's sources. It cannot if their imports name the compiled `.js` files. */
export function runsFromSources(root: string): boolean {
  return /\.ts';$/m.test(readFileSync(join(root, 'cli/main.ts'), 'utf8'));
}

/** Returns the file that Node.js runs for a source file such as `src/client/index.ts`. */
export function modulePath(root: string, source: string): string {
  return runsFromSources(root) ? join(root, source) : join(root, 'dist', source.replace(/\.ts$/, '.js'));
}

export async function importFrom<Module>(root: string, source: string): Promise<Module> {
  return await import(pathToFileURL(modulePath(root, source)).href);
}
