/** Installs the package into an empty project with npm and pnpm, which needs the registry or npm's cache. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { VERSION } from '../../src/node/version.ts';
import { codeOf } from '../support/docs.ts';
import { CommandProcess } from '../support/processes/command-process.ts';
import { freePort } from '../support/processes/free-ports.ts';
import { packedPackage, ROOT, run } from './packed-package.ts';

const PNPM = 'pnpm@12.31.0';
const ZOD = `zod@${JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')).devDependencies.zod}`;

const PROGRAM = `
import { open } from 'flotilla';
import { FlotillaClient } from 'flotilla/client';
import { verifyBackup } from 'flotilla/offline';
const client = new FlotillaClient({ hosts: process.argv[2] });
const { id } = await client.produce({ namespace: '/installed' });
console.log((await client.get(id)).namespace, typeof open, typeof verifyBackup);
await client.close();
`;

type Install = (cwd: string, specifiers: readonly string[]) => Promise<unknown>;

const withNpm: Install = (cwd, specifiers) =>
  run('npm', ['install', '--prefer-offline', '--no-audit', '--no-fund', ...specifiers], { cwd });

/** Installs with pnpm as the manual describes, including its workaround for the error about a git URL. */
const withPnpm: Install = async (cwd, specifiers) => {
  const tools = join(cwd, '..', 'pnpm');
  await run('npm', ['install', '--prefix', tools, '--prefer-offline', '--no-audit', '--no-fund', PNPM]);
  const [settings = ''] =
    /^allowBuilds:\n(?: .*\n)+/m.exec(readFileSync(join(ROOT, 'docs/getting-started.md'), 'utf8')) ?? [];
  const add = (more = '') => {
    writeFileSync(join(cwd, 'pnpm-workspace.yaml'), settings + more);
    return run(join(tools, 'node_modules/.bin/pnpm'), ['add', ...specifiers], { cwd });
  };
  await add().catch(({ stdout, stderr }) => {
    const [entry] = /"?flotilla@git\S+: true/.exec(`${stdout}${stderr}`) ?? assert.fail(`${stdout}${stderr}`);
    return add(`  ${entry}\n`);
  });
};

async function installAndUse(cwd: string, specifier: string, install: Install): Promise<void> {
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'package.json'), '{"private":true}');
  writeFileSync(join(cwd, 'program.mjs'), PROGRAM);
  await install(cwd, [specifier, ZOD]);
  assert.equal((await run('npx', ['--offline', 'flotilla', '--version'], { cwd })).stdout, `${VERSION}\n`);
  // The output is a pipe, as under Docker or systemd.
  const port = String(await freePort());
  const node = new CommandProcess(join(cwd, 'node_modules/.bin/flotilla'), ['serve', '-p', port], { cwd });
  try {
    await node.waitForOutput(/"msg":"ready"/);
    const { stdout } = await run(process.execPath, ['program.mjs', `127.0.0.1:${port}`], { cwd });
    assert.equal(stdout, '/installed function function\n');
    writeFileSync(join(cwd, 'try.mjs'), await codeOf('../README.md', 'defineEvents', { address: `127.0.0.1:${port}` }));
    assert.equal((await run(process.execPath, ['try.mjs'], { cwd })).stdout, 'pack 1 teapot\n');
  } finally {
    node.kill('SIGTERM');
    await node.result();
  }
}

const folder = mkdtempSync(join(tmpdir(), 'flotilla-install-'));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Creates a repository with the working tree, so that uncommitted changes are tested too. */
async function gitUrl(repository: string): Promise<string> {
  await run('git', ['init', '--bare', repository]);
  const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgSign=false'];
  const options = ['--git-dir', repository, '--work-tree', ROOT, ...settings.flatMap((each) => ['-c', each])];
  await run('git', [...options, 'add', '--all'], { cwd: ROOT });
  await run('git', [...options, 'commit', '--quiet', '--message', 'Snapshot'], { cwd: ROOT });
  return `git+${pathToFileURL(repository).href}`;
}

for (const [manager, install] of Object.entries({ npm: withNpm, pnpm: withPnpm })) {
  test(`${manager} installs a working node and client from the tarball`, async () => {
    await installAndUse(join(folder, `${manager}-tarball`), (await packedPackage()).tarball, install);
  });

  test(`${manager} installs a working node and client from a git URL`, async () => {
    await installAndUse(join(folder, `${manager}-git`), await gitUrl(join(folder, `${manager}.git`)), install);
  });
}
