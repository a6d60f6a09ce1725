/**
 * Tests the packed package as users consume it: installed into empty projects by each package manager, on the oldest
 * supported Node.js, and with other tools. All tools come from npm's configured registry.
 */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { after, before, test } from 'node:test';
import { Cluster } from '../support/processes/cluster.ts';
import { COMMON_JS, compilerSettings, ES_MODULE, MODULE_SETTINGS, TYPESCRIPT } from './client-use.ts';
import { packedPackage, ROOT, run } from './packed-package.ts';

/** The minimum version in package.json's `engines`. */
const FLOOR = '26.10.0';
const UNSUPPORTED = ['20.19.0', '26.8.2'];
const NODES = [FLOOR, ...UNSUPPORTED];

/** Each package manager's arguments to add a package and reject it if it does not support the running Node.js. */
const MANAGERS = {
  npm: ['install', '--engine-strict', '--no-audit', '--no-fund'],
  pnpm: ['add', '--config.engine-strict=true'],
  yarn: ['add', '--non-interactive'],
};

const COMPILERS = ['5.4.5', '6.0.3', '7.1.2'];

const JEST = `
test('the client produces and reads', async () => {
  const { FlotillaClient, FlotillaError } = require('flotilla/client');
  const client = new FlotillaClient({ hosts: process.env.FLOTILLA_HOSTS });
  const { id } = await client.produce({ namespace: '/anywhere', data: 'hello' });
  expect((await client.get(id)).text()).toBe('hello');
  await expect(client.get('99999.1')).rejects.toBeInstanceOf(FlotillaError);
  await client.close();
});
`;

const WEBPACK = `
const settings = {
  mode: 'production',
  target: 'node',
  entry: './import.mjs',
  output: { path: __dirname + '/webpack', filename: 'main.cjs' },
};
require('webpack')(settings, (error, stats) => {
  if (error !== null || stats.hasErrors()) throw error ?? new Error(stats.toString());
});
`;

const VITE = `
export default {
  build: { ssr: 'import.mjs', outDir: 'vite', rollupOptions: { output: { entryFileNames: 'main.mjs' } } },
  ssr: { noExternal: true },
};
`;

const work = mkdtempSync(join(tmpdir(), 'flotilla-anywhere-'));
const tools = join(work, 'tools', 'node_modules');
const cluster = await Cluster.plan({ nodes: 1 });
const { tarball } = await packedPackage();

before(async () => {
  await cluster.start();
  const nodes = NODES.map((version) => `node-${version}@npm:node-${process.platform}-${process.arch}@${version}`);
  await inProject('tools', 'npm', ['install', '--no-audit', '--no-fund', 'pnpm@10.34.8', 'yarn@1.22.22', ...nodes]);
});
after(async () => {
  await cluster.close();
  rmSync(work, { recursive: true, force: true });
});

/** Runs a command in a project, creating the project if needed, with the oldest Node.js first on the PATH. */
async function inProject(project: string, command: string, args: readonly string[]): Promise<string> {
  const cwd = join(work, project);
  mkdirSync(cwd, { recursive: true });
  const path = [join(tools, `node-${FLOOR}`, 'bin'), join(tools, '.bin'), process.env['PATH']].join(delimiter);
  const env = { ...process.env, PATH: path, FLOTILLA_HOSTS: cluster.node(1).address };
  return (await run(command, args, { cwd, env })).stdout;
}

function write(project: string, files: Readonly<Record<string, string>>): void {
  mkdirSync(join(work, project), { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(work, project, name), text);
}

for (const [manager, add] of Object.entries(MANAGERS)) {
  test(`${manager} installs the package on the oldest supported Node.js, and the client works`, async () => {
    write(manager, { 'package.json': '{"private":true}', 'import.mjs': ES_MODULE, 'require.cjs': COMMON_JS });
    await inProject(manager, manager, [...add, tarball]);
    assert.equal(await inProject(manager, 'node', ['--version']), `v${FLOOR}\n`);
    for (const program of ['import.mjs', 'require.cjs'])
      assert.equal(await inProject(manager, 'node', [program]), 'hello\n', program);
  });
}

for (const version of UNSUPPORTED)
  test(`on Node.js ${version}, every entry point fails and names the supported versions`, async () => {
    const { engines, scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
    const on = (...args: string[]) => run(join(tools, `node-${version}/bin/node`), args, { cwd: ROOT });
    const requirement = `Flotilla requires Node.js ${engines.node}; found ${version}\n`;
    await assert.rejects(on('cli/flotilla.cjs', 'keygen'), { code: 1, stdout: '', stderr: `error: ${requirement}` });
    for (const name of ['start', 'test', 'setup']) {
      const args = scripts[name].split(' && ')[0].split(' ').slice(1);
      await assert.rejects(on(...args), { code: 1, stderr: `error: ${requirement}` });
    }
    for (const program of [
      "new (await import('flotilla/client')).FlotillaClient()",
      `await (await import('flotilla')).open({ directory: ${JSON.stringify(join(work, 'unused'))} })`,
      "await (await import('flotilla/testing')).createTestCluster()",
      "await import('flotilla/offline')",
    ])
      await assert.rejects(on('--input-type=module', '--eval', program), ({ stderr }) => stderr.includes(requirement));
  });

test('the client works unmodified with Jest, webpack and Vite', async () => {
  write('bundlers', {
    'package.json': '{"private":true}',
    'import.mjs': ES_MODULE,
    'client.test.js': JEST,
    'webpack.cjs': WEBPACK,
    'vite.config.mjs': VITE,
  });
  const packages = ['jest@30.5.2', 'webpack@5.114.6', 'vite@8.4.6'];
  await inProject('bundlers', 'npm', ['install', '--no-audit', '--no-fund', tarball, ...packages]);
  await inProject('bundlers', 'npx', ['jest']);
  await inProject('bundlers', 'node', ['webpack.cjs']);
  await inProject('bundlers', 'npx', ['vite', 'build']);
  // The bundles must be self-contained.
  rmSync(join(work, 'bundlers', 'node_modules'), { recursive: true });
  for (const program of ['webpack/main.cjs', 'vite/main.mjs'])
    assert.equal(await inProject('bundlers', 'node', [program]), 'hello\n', program);
});

test('publint and "are the types wrong" report no problems with the package', async () => {
  write('linted', { 'package.json': '{"private":true}' });
  const linters = ['publint@0.3.25', '@arethetypeswrong/cli@0.18.6'];
  await inProject('linted', 'npm', ['install', '--no-audit', '--no-fund', ...linters]);
  await inProject('linted', 'npx', ['publint', tarball, '--strict']);
  await inProject('linted', 'npx', ['attw', tarball, '--entrypoints', 'client', 'testing']);
  // The entry points that run a node or open its files are ESM only.
  await inProject('linted', 'npx', ['attw', tarball, '--entrypoints', '.', 'offline', '--profile', 'esm-only']);
});

test('the client compiles with every module setting on TypeScript 5.4 and later', async () => {
  write('typescript', { 'package.json': '{"private":true}' });
  const compilers = COMPILERS.map((version) => `typescript-${version}@npm:typescript@${version}`);
  await inProject('typescript', 'npm', ['install', '--no-audit', '--no-fund', tarball, ...compilers]);
  for (const compiler of COMPILERS) {
    for (const setting of MODULE_SETTINGS) {
      // TypeScript 7 removed node10 resolution.
      if (setting.moduleResolution === 'node10' && compiler.startsWith('7.')) continue;
      write('typescript', { [setting.file]: TYPESCRIPT, 'tsconfig.json': compilerSettings(setting, compiler) });
      await inProject('typescript', 'node', [`node_modules/typescript-${compiler}/bin/tsc`]);
    }
  }
});
