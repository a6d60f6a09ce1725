/**
 * Tests the packed package as users consume it: installed into empty projects by each package manager, on the oldest
 * supported Node.js, and with other tools. All tools come from npm's configured registry. The tests are in one file
 * because they share their installations, which take most of the time.
 */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { after, before, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { VERSION } from '../../src/node/version.ts';
import { codeOf } from '../support/docs.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { CommandProcess } from '../support/processes/command-process.ts';
import { freePort } from '../support/processes/free-ports.ts';
import { COMMON_JS, compilerSettings, ES_MODULE, MODULE_SETTINGS, TYPESCRIPT } from './client-use.ts';
import { packedPackage, ROOT, run } from './packed-package.ts';

/** The minimum version in package.json's `engines`. */
const FLOOR = '26.10.0';
const UNSUPPORTED = ['20.19.0', '26.8.2'];
const NODES = [FLOOR, ...UNSUPPORTED];

const PNPM = 'pnpm@12.31.0';
const ZOD = `zod@${JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')).devDependencies.zod}`;

const NPM_INSTALL = ['install', '--prefer-offline', '--no-audit', '--no-fund'];

/** Each package manager's arguments to add a package and reject it if it does not support the running Node.js. */
const MANAGERS = {
  npm: [...NPM_INSTALL, '--engine-strict'],
  pnpm: ['add', '--config.engine-strict=true'],
  yarn: ['add', '--non-interactive'],
};

const COMPILERS = ['5.4.5', '6.0.3', '7.1.2'];

const PROGRAM = `
import { open } from 'flotilla';
import { FlotillaClient } from 'flotilla/client';
import { verifyBackup } from 'flotilla/offline';
const client = new FlotillaClient({ hosts: process.argv[2] });
const { id } = await client.produce({ namespace: '/installed' });
console.log((await client.get(id)).namespace, typeof open, typeof verifyBackup);
await client.close();
`;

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

const work = mkdtempSync(join(tmpdir(), 'flotilla-install-'));
const tools = join(work, 'tools', 'node_modules');
const cluster = await Cluster.plan({ nodes: 1 });
const { tarball } = await packedPackage();

before(async () => {
  await cluster.start();
  const nodes = NODES.map((version) => `node-${version}@npm:node-${process.platform}-${process.arch}@${version}`);
  await inProject('tools', 'npm', [...NPM_INSTALL, 'pnpm@10.34.8', 'yarn@1.22.22', ...nodes]);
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

/** Calls `create` when its result is first needed, so that each test also runs alone. */
function shared<T>(create: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined;
  return () => {
    result ??= create();
    return result;
  };
}

/** The projects in which each manager has installed the tarball on the oldest Node.js. Each has its manager's name. */
const INSTALLED = Object.fromEntries(
  Object.entries(MANAGERS).map(([manager, add]) => [
    manager,
    shared(async () => {
      write(manager, { 'package.json': '{"private":true}' });
      // The README's program needs Zod. The other projects show that the package does not.
      await inProject(manager, manager, [...add, tarball, ...(manager === 'npm' ? [ZOD] : [])]);
    }),
  ]),
);

/** Installs tools into a project inside npm's, from which they resolve the package. Returns the new project. */
async function installTools(name: string, packages: readonly string[]): Promise<string> {
  await INSTALLED.npm();
  const project = `npm/${name}`;
  write(project, { 'package.json': '{"private":true}' });
  await inProject(project, 'npm', [...NPM_INSTALL, ...packages]);
  return project;
}

const latestPnpm = shared(async () => {
  const prefix = join(work, 'latest-pnpm');
  await run('npm', [...NPM_INSTALL, '--prefix', prefix, PNPM]);
  return join(prefix, 'node_modules/.bin/pnpm');
});

/** The URL of a repository with the working tree, so that uncommitted changes are tested too. */
const gitUrl = shared(async () => {
  const repository = join(work, 'repository.git');
  await run('git', ['init', '--bare', repository]);
  const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgSign=false'];
  const options = ['--git-dir', repository, '--work-tree', ROOT, ...settings.flatMap((each) => ['-c', each])];
  await run('git', [...options, 'add', '--all'], { cwd: ROOT });
  await run('git', [...options, 'commit', '--quiet', '--message', 'Snapshot'], { cwd: ROOT });
  return `git+${pathToFileURL(repository).href}`;
});

/** Installs with pnpm as the manual describes, including its workaround for the error about a git URL. */
async function installWithPnpm(project: string, specifier: string): Promise<void> {
  const pnpm = await latestPnpm();
  const [settings = ''] =
    /^allowBuilds:\n(?: .*\n)+/m.exec(readFileSync(join(ROOT, 'docs/getting-started.md'), 'utf8')) ?? [];
  write(project, { 'package.json': '{"private":true}' });
  const add = (more = '') => {
    write(project, { 'pnpm-workspace.yaml': settings + more });
    return run(pnpm, ['add', specifier, ZOD], { cwd: join(work, project) });
  };
  await add().catch(({ stdout, stderr }) => {
    const [entry] = /"?flotilla@git\S+: true/.exec(`${stdout}${stderr}`) ?? assert.fail(`${stdout}${stderr}`);
    return add(`  ${entry}\n`);
  });
}

/** Starts the project's node and runs programs against it, with the Node.js of the tests. */
async function assertNodeAndClientWork(project: string): Promise<void> {
  const cwd = join(work, project);
  write(project, { 'program.mjs': PROGRAM });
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

test('npm installs a working node and client from the tarball', async () => {
  await INSTALLED.npm();
  await assertNodeAndClientWork('npm');
});

test('npm installs a working node and client from a git URL', async () => {
  write('npm-git', { 'package.json': '{"private":true}' });
  await run('npm', [...NPM_INSTALL, await gitUrl(), ZOD], { cwd: join(work, 'npm-git') });
  await assertNodeAndClientWork('npm-git');
});

test('pnpm installs a working node and client from the tarball', async () => {
  await installWithPnpm('pnpm-tarball', tarball);
  await assertNodeAndClientWork('pnpm-tarball');
});

test('pnpm installs a working node and client from a git URL', async () => {
  await installWithPnpm('pnpm-git', await gitUrl());
  await assertNodeAndClientWork('pnpm-git');
});

for (const [manager, install] of Object.entries(INSTALLED)) {
  test(`${manager} installs the package on the oldest supported Node.js, and the client works`, async () => {
    await install();
    write(manager, { 'import.mjs': ES_MODULE, 'require.cjs': COMMON_JS });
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
  const project = await installTools('bundlers', ['jest@30.5.2', 'webpack@5.114.6', 'vite@8.4.6']);
  write(project, {
    'import.mjs': ES_MODULE,
    'client.test.js': JEST,
    'webpack.cjs': WEBPACK,
    'vite.config.mjs': VITE,
  });
  await inProject(project, 'npx', ['jest']);
  await inProject(project, 'node', ['webpack.cjs']);
  await inProject(project, 'npx', ['vite', 'build']);
  // The bundles must be self-contained, so they run without any node_modules beside or above them.
  rmSync(join(work, project, 'node_modules'), { recursive: true });
  renameSync(join(work, project), join(work, 'bundles'));
  for (const program of ['webpack/main.cjs', 'vite/main.mjs'])
    assert.equal(await inProject('bundles', 'node', [program]), 'hello\n', program);
});

test('publint and "are the types wrong" report no problems with the package', async () => {
  write('linted', { 'package.json': '{"private":true}' });
  const linters = ['publint@0.3.25', '@arethetypeswrong/cli@0.18.6'];
  await inProject('linted', 'npm', [...NPM_INSTALL, ...linters]);
  await inProject('linted', 'npx', ['publint', tarball, '--strict']);
  await inProject('linted', 'npx', ['attw', tarball, '--entrypoints', 'client', 'testing']);
  // The entry points that run a node or open its files are ESM only.
  await inProject('linted', 'npx', ['attw', tarball, '--entrypoints', '.', 'offline', '--profile', 'esm-only']);
});

test('the client compiles with every module setting on TypeScript 5.4 and later', async () => {
  const compilers = COMPILERS.map((version) => `typescript-${version}@npm:typescript@${version}`);
  const project = await installTools('typescript', compilers);
  for (const compiler of COMPILERS) {
    for (const setting of MODULE_SETTINGS) {
      // TypeScript 7 removed node10 resolution.
      if (setting.moduleResolution === 'node10' && compiler.startsWith('7.')) continue;
      write(project, { [setting.file]: TYPESCRIPT, 'tsconfig.json': compilerSettings(setting, compiler) });
      await inProject(project, 'node', [`node_modules/typescript-${compiler}/bin/tsc`]);
    }
  }
});
