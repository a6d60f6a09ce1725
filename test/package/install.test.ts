/** Installs the package into an empty project with npm, which needs the registry or npm's cache. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { VERSION } from '../../src/node/version.js';
import { Cluster } from '../support/processes/cluster.js';
import { packedPackage, ROOT, run } from './packed-package.js';

const PROGRAM = `
import { startNode } from 'flotilla';
import { FlotillaClient } from 'flotilla/client';
import { verifyBackup } from 'flotilla/offline';
const client = new FlotillaClient({ hosts: process.argv[2] });
const { id } = await client.produce({ namespace: '/installed' });
console.log((await client.get(id)).namespace, typeof startNode, typeof verifyBackup);
await client.close();
`;

async function installAndUse(cwd: string, specifier: string): Promise<void> {
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'package.json'), '{"private":true}');
  writeFileSync(join(cwd, 'program.mjs'), PROGRAM);
  await run('npm', ['install', '--prefer-offline', '--no-audit', '--no-fund', specifier], { cwd });
  assert.equal((await run('npx', ['--offline', 'flotilla', '--version'], { cwd })).stdout, `${VERSION}\n`);
  const cluster = await Cluster.plan({ nodes: 1 });
  try {
    cluster.node(1).program = [join(cwd, 'node_modules/.bin/flotilla')];
    await cluster.start();
    const { stdout } = await run(process.execPath, ['program.mjs', cluster.node(1).address], { cwd });
    assert.equal(stdout, '/installed function function\n');
  } finally {
    await cluster.close();
  }
}

const folder = mkdtempSync(join(tmpdir(), 'flotilla-install-'));
after(() => rmSync(folder, { recursive: true, force: true }));

test('the tarball installs a working command and client', async () => {
  await installAndUse(join(folder, 'from-tarball'), (await packedPackage()).tarball);
});

test('a git URL installs a working command and client', async () => {
  // A new repository with the working tree, so that uncommitted changes are tested too.
  const repository = join(folder, 'flotilla.git');
  await run('git', ['init', '--bare', repository]);
  const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgSign=false'];
  const options = ['--git-dir', repository, '--work-tree', ROOT, ...settings.flatMap((each) => ['-c', each])];
  await run('git', [...options, 'add', '--all'], { cwd: ROOT });
  await run('git', [...options, 'commit', '--quiet', '--message', 'Snapshot'], { cwd: ROOT });
  await installAndUse(join(folder, 'from-git'), `git+${pathToFileURL(repository).href}`);
});
