import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { copyFile, mkdir, mkdtemp, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { importFrom, modulePath, runsFromSources } from '../../../scripts/compat/checkout-modules.ts';
import { VERSION_10 } from '../../../src/base/index.ts';
import type * as client from '../../../src/client/index.ts';
import { scriptOf } from '../../runner/bundle-command.ts';
import { ROOT } from '../../support/processes/command-process.ts';

/** Release 0.9.0. */
export const LAST_RELEASE = '9e7ec38';
/** The highest cluster version of the last release. */
export const LAST_RELEASE_VERSION = VERSION_10;

const run = promisify(execFile);
const CACHE = join(ROOT, '.setup', 'releases');
const MAIN = `import { fileURLToPath } from 'node:url';
import { runBundle } from './run-bundle.cjs';
runBundle(...['command.cjs', '../..'].map((path) => fileURLToPath(new URL(path, import.meta.url))));
`;

/**
 * Builds a release from git history with the dependencies in its lockfile, and returns its directory. To save time, the
 * sources are not type-checked, and the build is cached.
 */
export async function releaseBuild(commit: string): Promise<string> {
  const cached = join(CACHE, commit);
  if (existsSync(cached)) return cached;
  await run('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).catch((cause: unknown) => {
    throw new Error(
      `release ${commit} is not in this checkout's git history; use a full clone or run "git fetch --unshallow"`,
      { cause },
    );
  });
  await mkdir(CACHE, { recursive: true });
  const cwd = await mkdtemp(`${cached}-`);
  try {
    await run('git', ['archive', '--output', join(cwd, 'source.tar'), commit, ':!test', ':!biome.json'], { cwd: ROOT });
    await run('tar', ['-xf', 'source.tar'], { cwd });
    await run('npm', ['ci', '--omit=dev', '--ignore-scripts', '--prefer-offline'], { cwd });
    if (!runsFromSources(cwd))
      await build({
        absWorkingDir: cwd,
        entryPoints: ['src/**/*.ts', 'cli/**/*.ts'],
        outdir: 'dist',
        target: 'node26',
      });
    await addCommand(cwd);
    await rename(cwd, cached);
  } catch (error) {
    await rm(cwd, { recursive: true, force: true });
    // Another test file may have finished the same build first.
    if (!existsSync(cached)) throw error;
  }
  return cached;
}

/** Bundles the command like that of this checkout. Loading its modules one by one takes several times as long. */
async function addCommand(root: string): Promise<void> {
  const bin = join(root, 'dist/bin');
  const files = await readdir(join(root, 'src'), { recursive: true });
  const workers = files.filter((path) => /(-worker|watchdog-thread)\.ts$/.test(path));
  await build({
    absWorkingDir: root,
    entryPoints: workers.map((path) => modulePath(root, join('src', path))),
    entryNames: '[name]',
    outdir: bin,
    bundle: true,
    packages: 'external',
    format: 'esm',
    platform: 'node',
  });
  await mkdir(bin, { recursive: true });
  await writeFile(join(bin, 'command.cjs'), await scriptOf(root, relative(root, modulePath(root, 'cli/main.ts'))));
  await copyFile(join(ROOT, 'test/support/processes/run-bundle.cjs'), join(bin, 'run-bundle.cjs'));
  await writeFile(join(bin, 'main.js'), MAIN);
}

/** The `flotilla/client` entry point of a release, with the current types. */
export async function releasedClientModule(commit: string): Promise<typeof client> {
  return await importFrom<typeof client>(await releaseBuild(commit), 'src/client/index.ts');
}

export async function releasedClient(commit: string): Promise<typeof client.FlotillaClient> {
  return (await releasedClientModule(commit)).FlotillaClient;
}
