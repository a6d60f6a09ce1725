/**
 * `node scripts/release.ts TAG FOLDER` writes the two npm packages, the Helm chart and their checksums to a new or
 * empty folder. It publishes nothing. See docs/internals/releasing.md.
 */
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { packChart, packClient, packServer } from './release/archives.ts';
import { addressesIn, disagreements, untrackedFiles } from './release/checks.ts';

const ROOT = fileURLToPath(new URL('..', import.meta.url));

function release(tag: string, folder: string): void {
  const { addresses, problems } = addressesIn(process.env);
  problems.push(...disagreements(ROOT, tag), ...untrackedFiles(ROOT));
  if (existsSync(folder) && readdirSync(folder).length > 0) problems.push(`${folder} is not empty; name a new folder`);
  if (problems.length > 0) throw new Error(problems.join('\n'));

  const version = tag.slice(1);
  // The archives are collected elsewhere, so that a failure leaves no partial release in the folder.
  const work = mkdtempSync(join(tmpdir(), 'flotilla-release-'));
  try {
    const packers = { 'flotilla-chart': packChart, flotilla: packServer, 'flotilla-client': packClient };
    const archives = Object.entries(packers).map(([name, pack]) => ({
      name: `${name}-${version}.tgz`,
      path: pack({ root: ROOT, work, ...addresses }),
    }));
    const sums = archives.map(({ name, path }) => `${checksumOf(path)}  ${name}\n`).join('');
    mkdirSync(folder, { recursive: true });
    for (const { name, path } of archives) cpSync(path, join(folder, name));
    writeFileSync(join(folder, 'SHA256SUMS'), sums);
    process.stdout.write(sums);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function checksumOf(path: string): string {
  return createHash('sha256').update(readFileSync(path)).digest('hex');
}

const [tag, folder, ...others] = process.argv.slice(2);
try {
  if (!tag || !folder || others.length > 0) throw new Error('usage: node scripts/release.ts TAG FOLDER');
  release(tag, resolve(folder));
} catch (error) {
  console.error((error as Error).message.replace(/^/gm, 'release: '));
  process.exitCode = 1;
}
