import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import * as v from 'valibot';

export const ROOT = resolve(fileURLToPath(new URL('../..', import.meta.url)));
export const run = promisify(execFile);

export interface PackedPackage {
  /** A directory outside this checkout, which is removed when the tests end. */
  readonly folder: string;
  readonly tarball: string;
  /** The path of the unpacked package. */
  readonly installed: string;
}

let made: Promise<PackedPackage> | undefined;

/** Unpacks the output of `npm pack` outside this checkout, with only its dependencies. */
export function packedPackage(): Promise<PackedPackage> {
  made ??= pack();
  return made;
}

async function pack(): Promise<PackedPackage> {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-elsewhere-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  const installed = join(folder, 'node_modules', 'flotilla');
  // `prepack` builds first. npm prints the script's output, and the tarball's name on the last line.
  const { stdout } = await run('npm', ['pack', '--pack-destination', folder], { cwd: ROOT });
  const tarball = join(folder, stdout.trim().split('\n').at(-1) ?? '');
  mkdirSync(installed, { recursive: true });
  await run('tar', ['-xzf', tarball, '-C', installed, '--strip-components=1']);
  // Links the production dependencies where npm would install them, without using a registry.
  const { packages } = v.parse(
    v.object({ packages: v.record(v.string(), v.object({ dev: v.optional(v.boolean()) })) }),
    JSON.parse(readFileSync(join(ROOT, 'node_modules/.package-lock.json'), 'utf8')),
  );
  for (const [path, { dev }] of Object.entries(packages)) {
    if (dev === true || !/^node_modules\/(@[^/]+\/)?[^/]+$/.test(path)) continue;
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    symlinkSync(join(ROOT, path), join(folder, path));
  }
  return { folder, tarball, installed };
}
