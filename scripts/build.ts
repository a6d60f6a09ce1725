/** `npm run build`: builds all of dist, including the type declarations, whether or not anything changed. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, linkCommand } from './setup/build.ts';
import { addDeclarations } from './setup/declarations.ts';
import { withLock } from './setup/lock.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
/** @param {string} message */
const log = (message) => process.stderr.write(`build: ${message}\n`);
try {
  await withLock(join(root, '.setup'), log, async (children) => {
    await build(root);
    await addDeclarations(root, children);
    linkCommand(root);
  });
} catch (error) {
  log(error instanceof Error ? error.message : String(error));
  process.exitCode = 1;
}
