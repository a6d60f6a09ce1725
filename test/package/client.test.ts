/** Tests the packed package's client in sample programs. install.test.ts covers other tools and versions. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { version as VERSION } from 'typescript';
import { Cluster } from '../support/processes/cluster.ts';
import { COMMON_JS, compilerSettings, ES_MODULE, MODULE_SETTINGS, TYPESCRIPT } from './client-use.ts';
import { packedPackage, ROOT, run } from './packed-package.ts';

const cluster = await Cluster.plan({ nodes: 1 });
const { folder, installed } = await packedPackage();
const TSC = join(ROOT, 'node_modules/typescript/bin/tsc');
const ESBUILD = join(ROOT, 'node_modules/.bin/esbuild');

before(() => cluster.start());
after(() => cluster.close());

/** Runs a program and asserts that it prints `hello`. */
async function assertPrintsHello(path: string): Promise<void> {
  const env = { ...process.env, FLOTILLA_HOSTS: cluster.node(1).address };
  const { stdout, stderr } = await run(process.execPath, [path], { env });
  assert.deepEqual({ stdout, stderr }, { stdout: 'hello\n', stderr: '' });
}

function write(name: string, text: string): string {
  const path = join(folder, name);
  writeFileSync(path, text);
  return path;
}

test('a program that imports the client produces and reads', () => assertPrintsHello(write('import.mjs', ES_MODULE)));
test('a program that requires the client produces and reads', () => assertPrintsHello(write('require.cjs', COMMON_JS)));

test('import and require share the same client and FlotillaError classes', async () => {
  const path = write(
    'both.mjs',
    `import * as imported from 'flotilla/client';
    import { createRequire } from 'node:module';
    const required = createRequire(import.meta.url)('flotilla/client');
    const names = Object.keys(required);
    console.log(names.every((name) => required[name] === imported[name]), names.length);`,
  );
  assert.match((await run(process.execPath, [path])).stdout, /^true [1-9]\d*\n$/);
});

test('the client loads gRPC and little else: no server, no native code', async () => {
  const path = write(
    'loaded.cjs',
    `require('flotilla/client');
    const { realpathSync } = require('node:fs');
    const files = Object.keys(require.cache).filter((path) => path !== __filename).map((path) => realpathSync(path));
    const packages = new Set(files.map((path) => /.*node_modules\\/((@[^/]+\\/)?[^/]+)/.exec(path)[1]));
    const native = process.report.getReport().sharedObjects.filter((path) => path.endsWith('.node'));
    console.log(JSON.stringify({ packages: [...packages].sort(), native }));`,
  );
  assert.deepEqual(JSON.parse((await run(process.execPath, [path])).stdout), {
    packages: [
      '@bufbuild/protobuf',
      '@grpc/grpc-js',
      '@js-sdsl/ordered-map',
      'fastest-levenshtein',
      'flotilla',
      'lru-cache',
      'msgpackr',
    ],
    native: [],
  });
});

test('the client bundle includes only the expected source directories', () => {
  // The bundler writes each module's path in a comment above its code.
  const modules = readFileSync(join(installed, 'dist/client.cjs'), 'utf8').matchAll(/^\/\/ src\/(\S+)/gm);
  const paths = [...modules].map(([, path = '']) => path);
  const folders = new Set(paths.map((path) => path.split('/')[0]));
  assert.deepEqual([...folders].sort(), [
    'async',
    'base',
    'blocking-io',
    'client',
    'codecs',
    'event',
    'grpc-transport',
    'operations',
    'state-machines',
    'tasks',
  ]);
  assert.deepEqual(
    paths.filter((path) => /^(grpc-transport\/(server|inbound)|state-machines\/(?!record-kinds))/.test(path)),
    [],
  );
});

test('a program bundled with the client runs without any installed package', async (context) => {
  const elsewhere = mkdtempSync(join(tmpdir(), 'flotilla-bundle-'));
  context.after(() => rmSync(elsewhere, { recursive: true, force: true }));
  const bundle = join(elsewhere, 'bundle.cjs');
  const options = ['--bundle', '--minify', '--platform=node', `--outfile=${bundle}`, '--log-level=warning'];
  const { stderr } = await run(ESBUILD, [write('bundled.mjs', ES_MODULE), ...options]);
  assert.equal(stderr, '');
  await assertPrintsHello(bundle);
});

test('an ES module bundle runs with the banner that the guide shows', async () => {
  const [, banner] = /(--banner:js=".*")/.exec(readFileSync(join(ROOT, 'docs/guides/typescript.md'), 'utf8')) ?? [];
  const bundle = join(folder, 'esm-bundle.mjs');
  const options = [
    '--bundle',
    '--platform=node',
    '--format=esm',
    `--outfile=${bundle}`,
    String(banner).replaceAll('"', ''),
  ];
  await run(ESBUILD, [write('bundled.mjs', ES_MODULE), ...options]);
  await assertPrintsHello(bundle);
});

test('the client compiles with each TypeScript module setting', async () => {
  // For this program, nodenext is equivalent to node16.
  for (const setting of MODULE_SETTINGS.filter(({ module }) => module !== 'nodenext')) {
    write(setting.file, TYPESCRIPT);
    write('tsconfig.json', compilerSettings(setting, VERSION));
    await run(TSC, ['-p', folder]);
    // The esnext output needs a bundler, so it is only compiled.
    if (setting.module !== 'esnext')
      await assertPrintsHello(join(folder, 'compiled', setting.file.replace('ts', 'js')));
  }
});

test('the declarations accept events that match their definitions, and reject others', async () => {
  symlinkSync(join(ROOT, 'node_modules/valibot'), join(folder, 'node_modules/valibot'));
  mkdirSync(join(folder, 'typed'));
  write('typed/package.json', '{"type":"module"}');
  const files = ['sample-program.ts', 'strict-program.ts', 'shop.ts'].map((name) => {
    const source = readFileSync(join(ROOT, 'test/client/typed', name), 'utf8');
    return write(`typed/${name}`, source.replace('../../../src/client/index.ts', 'flotilla/client'));
  });
  const compilerOptions = {
    strict: true,
    module: 'nodenext',
    lib: ['es2023'],
    types: [],
    skipLibCheck: true,
    noEmit: true,
    allowImportingTsExtensions: true,
  };
  const project = write('typed/tsconfig.json', JSON.stringify({ compilerOptions, files }));
  await run(TSC, ['-p', project]).catch((error) => assert.fail(`${error.message}${error.stdout}`));
});
