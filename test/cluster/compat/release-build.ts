import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { importBuilt } from '../../../scripts/compat/cli-flags.js';
import type * as client from '../../../src/client/index.js';
import { ROOT } from '../../support/processes/command-process.js';

export const LAST_RELEASE = '68dee4a';

const run = promisify(execFile);
const CACHE = join(ROOT, '.setup', 'releases');

/**
 * Builds a release from git history with the dependencies in its lockfile, and returns its directory. To save time, the
 * sources are not type-checked or bundled, and the build is cached.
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
    await build({
      absWorkingDir: cwd,
      entryPoints: ['src/**/*.ts', 'cli/**/*.ts'],
      outdir: 'dist',
      target: 'node20.19',
    });
    await mkdir(join(cwd, 'dist/bin'));
    await writeFile(join(cwd, 'dist/bin/main.js'), "import '../cli/main.js';\n");
    await rename(cwd, cached);
  } catch (error) {
    await rm(cwd, { recursive: true, force: true });
    // Another test file may have finished the same build first.
    if (!existsSync(cached)) throw error;
  }
  return cached;
}

/** The `flotilla/client` entry point of a release, with the current types. */
export async function releasedClientModule(commit: string): Promise<typeof client> {
  return await importBuilt<typeof client>(await releaseBuild(commit), 'src/client/index.js');
}

export async function releasedClient(commit: string): Promise<typeof client.FlotillaClient> {
  return (await releasedClientModule(commit)).FlotillaClient;
}
