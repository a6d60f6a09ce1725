/**
 * Prepares a checkout: installs packages if they differ from the lockfile, builds if the sources changed, and makes the
 * CLI executable. Requires only Node.js, prints nothing if everything is up to date, and is safe to run concurrently.
 * `--packages` only installs. `--declarations` also checks types and writes the type declarations.
 *
 * Progress goes to stderr because `npm pack` and scripts read stdout.
 */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, buildState, linkCommand } from './setup/build.ts';
import { addDeclarations, hasDeclarations } from './setup/declarations.ts';
import { install, installState } from './setup/install.ts';
import { withLock } from './setup/lock.ts';

const ROOT = fileURLToPath(new URL('..', import.meta.url));

/** Resolves when the checkout is ready. Otherwise throws an error with a message for the user. */
export async function setup({ packagesOnly = false, declarations = false } = {}): Promise<void> {
  const needsBuild = () => (packagesOnly ? undefined : buildState(ROOT));
  const needsDeclarations = () => declarations && !hasDeclarations(ROOT);
  if (installState(ROOT) === undefined && needsBuild() === undefined && !needsDeclarations()) {
    if (!packagesOnly) linkCommand(ROOT);
    return;
  }
  await withLock(join(ROOT, '.setup'), log, async (children) => {
    // The previous lock holder may already have done the work.
    const missing = installState(ROOT);
    if (missing !== undefined) {
      log(`installing packages (${missing}) …`);
      await install(ROOT, children);
    }
    const stale = needsBuild();
    if (stale !== undefined) {
      log(`building (${stale}) …`);
      await build(ROOT);
    }
    if (needsDeclarations()) {
      log('checking types and writing declarations …');
      await addDeclarations(ROOT, children);
    }
    if (!packagesOnly) linkCommand(ROOT);
  });
  log('ready');
}

function log(message: string): void {
  process.stderr.write(`setup: ${message}\n`);
}

if (import.meta.main) {
  try {
    await setup({
      packagesOnly: process.argv.includes('--packages'),
      declarations: process.argv.includes('--declarations'),
    });
  } catch (error) {
    log(error instanceof Error ? error.message : String(error));
    process.exitCode = 1;
  }
}
