/** `npm start`: prepares the checkout, then runs `flotilla dev` in this process, so that signals to npm reach it. */
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { onParentGone } from './parent.ts';
import { setup } from './setup.ts';

const pathOf = (relative: string) => fileURLToPath(new URL(relative, import.meta.url));

// The CLI also watches npm, but would miss an exit during the build.
if (process.env['npm_lifecycle_event'] !== undefined) onParentGone(() => process.kill(process.pid, 'SIGHUP'));

try {
  await setup();
  const args = process.argv.slice(2);
  if (!args.some((arg) => /^(?:-d|--data-dir)/.test(arg))) args.unshift('--data-dir', pathOf('../.flotilla'));
  process.argv = [process.execPath, pathOf('../cli/flotilla.cjs'), 'dev', ...args];
  createRequire(import.meta.url)('../cli/flotilla.cjs');
} catch (error) {
  process.stderr.write(`error: ${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
