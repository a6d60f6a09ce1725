/** Installs `flotilla-client` into empty projects, which needs the registry or npm's cache. */
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { version as TYPESCRIPT_VERSION } from 'typescript';
import { VERSION } from '../../src/node/version.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { COMMON_JS, compilerSettings, ES_MODULE, MODULE_SETTINGS, TYPESCRIPT } from './client-use.ts';
import { ROOT, run } from './packed-package.ts';
import { projectWith } from './tools.ts';

const SIZE_BYTES_MAX = 15_000_000;

const folder = mkdtempSync(join(tmpdir(), 'flotilla-light-'));
const tarball = join(folder, `flotilla-client-${VERSION}.tgz`);
const cluster = await Cluster.plan({ nodes: 1, isEmbedded: true });

before(() => Promise.all([cluster.start(), run(process.execPath, ['scripts/pack-client.ts', folder], { cwd: ROOT })]));
after(async () => {
  await cluster.close();
  rmSync(folder, { recursive: true });
});

async function assertWorks(cwd: string, specifier: string): Promise<void> {
  const env = { ...process.env, FLOTILLA_HOSTS: cluster.node(1).address };
  const write = (name: string, text: string) =>
    writeFileSync(join(cwd, name), text.replace('flotilla/client', specifier));
  for (const [name, text] of Object.entries({ 'import.mjs': ES_MODULE, 'require.cjs': COMMON_JS })) {
    write(name, text);
    assert.equal((await run(process.execPath, [name], { cwd, env })).stdout, 'hello\n', name);
  }
  for (const setting of MODULE_SETTINGS.filter(({ module }) => module === 'commonjs' || module === 'node16')) {
    write(setting.file, TYPESCRIPT);
    write('tsconfig.json', compilerSettings(setting, TYPESCRIPT_VERSION));
    await run(join(ROOT, 'node_modules/.bin/tsc'), ['--noEmit'], { cwd }).catch((error) => assert.fail(error.stdout));
  }
}

test('the light client installs no native code and at most 15 MB', async (t) => {
  const cwd = await projectWith([tarball]);
  const modules = join(cwd, 'node_modules');
  const files = readdirSync(modules, { recursive: true, encoding: 'utf8' });
  assert.deepEqual(
    files.filter((path) => /\.(node|gyp|wasm)$/.test(path)),
    [],
  );
  for (const name of ['koffi', 'classic-level', 'msgpackr-extract', '@node-rs', 'snappy'])
    assert.ok(!existsSync(join(modules, name)), name);
  assert.match(readFileSync(join(modules, 'flotilla-client/NOTICE'), 'utf8'), /^@grpc\/grpc-js \d/m);
  const bytes = 1024 * Number.parseInt((await run('du', ['-sk', modules])).stdout, 10);
  t.diagnostic(`${bytes} bytes on disk`);
  assert.ok(bytes <= SIZE_BYTES_MAX, `${bytes} bytes`);
  await assertWorks(cwd, 'flotilla-client');
});

test('a program that uses the light client can be bundled again', async () => {
  const cwd = await projectWith([tarball]);
  writeFileSync(join(cwd, 'app.cjs'), COMMON_JS.replace('flotilla/client', 'flotilla-client'));
  await run(join(ROOT, 'node_modules/.bin/esbuild'), ['app.cjs', '--bundle', '--platform=node', '--outfile=out.cjs'], {
    cwd,
  });
  rmSync(join(cwd, 'node_modules'), { recursive: true });
  const env = { ...process.env, FLOTILLA_HOSTS: cluster.node(1).address };
  assert.equal((await run(process.execPath, ['out.cjs'], { cwd, env })).stdout, 'hello\n');
});

test('under the alias flotilla, the light client serves imports of flotilla/client', async () => {
  await assertWorks(await projectWith([`flotilla@file:${tarball}`]), 'flotilla/client');
});
