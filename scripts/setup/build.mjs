import { createHash } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { run } from './run.mjs';

const SOURCES = ['src', 'cli', 'web'];
const SETTINGS = [
  'tsconfig.json',
  'tsconfig.build.json',
  'package.json',
  'package-lock.json',
  'scripts/setup/build.mjs',
];

/**
 * Undefined where dist was built from the sources as they are, else why it was
 * not. Contents are compared, not times: git sets those at will, and a removed
 * file has none.
 */
export function buildState(root) {
  const stamp = join(root, 'dist', '.built-from');
  if (!existsSync(stamp)) return 'not built yet';
  return readFileSync(stamp, 'utf8') === fingerprint(root) ? undefined : 'the sources changed';
}

/**
 * Compiles beside dist and then swaps, so that dist is never half of two
 * versions, and holds nothing whose source is gone.
 */
export async function build(root, children) {
  const made = join(root, '.setup', 'dist');
  rmSync(made, { recursive: true, force: true });
  mkdirSync(made, { recursive: true });
  // Taken before the compiler reads: a file changed meanwhile is built again next time.
  const builtFrom = fingerprint(root);
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  const code = await run(
    process.execPath,
    [compiler, '-p', join(root, 'tsconfig.build.json'), '--outDir', made, '--noEmitOnError'],
    {
      cwd: root,
      children,
    },
  );
  if (code !== 0) throw new Error('the build failed; see the compiler output above');
  await Promise.all([bundleCommand(root, made), bundleClient(root, made), bundleConsole(root, made)]);
  shareClient(made);
  await bundleNode(root, made);
  writeFileSync(join(made, '.built-from'), builtFrom);
  const old = join(root, '.setup', 'dist-before');
  rmSync(old, { recursive: true, force: true });
  const dist = join(root, 'dist');
  if (existsSync(dist)) renameSync(dist, old);
  renameSync(made, dist);
  rmSync(old, { recursive: true, force: true });
}

/**
 * The command as one file for what every use of it needs, and one for each
 * thing that it can do: Node takes a millisecond for each module that it loads,
 * which is a fifth of a second of a node's start.
 */
async function bundleCommand(root, made) {
  const { build: bundle } = await import(packageFile(root, 'esbuild/lib/main.js'));
  await bundle({
    // A thread is a program of its own, found beside the file that starts it.
    entryPoints: [
      'cli/main.js',
      'src/node/watchdog-thread.js',
      'src/node/threads/pool-worker.js',
      'src/storage/index-files/merge-worker.js',
    ].map((path) => join(made, path)),
    entryNames: '[name]',
    outdir: join(made, 'bin'),
    absWorkingDir: root,
    bundle: true,
    splitting: true,
    packages: 'external',
    format: 'esm',
    platform: 'node',
    target: 'node20.19',
    logLevel: 'warning',
  });
}

/** The packages that the console bundles. Their licenses ship beside it. */
const CONSOLE_PACKAGES = [
  '@fontsource-variable/geist',
  '@fontsource-variable/geist-mono',
  'eventsource-parser',
  'openapi-fetch',
  'preact',
  'uplot',
];

/** The web console. src/http/console serves these files by name, and `npm run check` checks the types. */
async function bundleConsole(root, made) {
  const { build: bundle } = await import(packageFile(root, 'esbuild/lib/main.js'));
  await bundle({
    entryPoints: [
      ...['main.tsx', 'main.css', 'index.html', 'logo.svg'].map((name) => join(root, 'web', name)),
      ...CONSOLE_PACKAGES.map((name) => ({ in: join(root, 'node_modules', name, 'LICENSE'), out: `licenses/${name}` })),
    ],
    outdir: join(made, 'console'),
    outbase: 'web',
    assetNames: '[name]',
    loader: { '.html': 'copy', '.svg': 'copy', '.woff2': 'file', '': 'copy' },
    absWorkingDir: root,
    // Named explicitly, because esbuild ignores tsconfig.json in a checkout below node_modules.
    tsconfig: 'web/tsconfig.json',
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2023',
    logLevel: 'warning',
  });
}

/** What the client's types need of Node's or the DOM's, for a program that has neither. */
const GLOBAL_TYPES = `/// <reference lib="esnext.disposable" />
declare global {
  interface AbortSignal {}
}
`;

/**
 * The client as one CommonJS module with one file of types: what `import`, `require`, Jest, bundlers and every mode of
 * TypeScript take. All of them get the same one, and so the same FlotillaError.
 */
async function bundleClient(root, made) {
  const [{ build: bundle }, { generateDtsBundle }] = await Promise.all([
    import(packageFile(root, 'esbuild/lib/main.js')),
    import(packageFile(root, 'dts-bundle-generator/dist/bundle-generator.js')),
  ]);
  await cacheTypeUsage(root);
  const [types] = generateDtsBundle(
    [{ filePath: join(made, 'src/client/index.d.ts'), output: { noBanner: true, exportReferencedTypes: false } }],
    { preferredConfigPath: join(root, 'tsconfig.build.json') },
  );
  // It renames what is named like something global, and editors would show that name.
  writeFileSync(join(made, 'client.d.cts'), `${GLOBAL_TYPES}${types.replaceAll('Event$1', 'Event')}`);
  await bundle({
    entryPoints: ['src/client/index.ts'],
    outfile: join(made, 'client.cjs'),
    absWorkingDir: root,
    bundle: true,
    packages: 'external',
    // The same without native code.
    alias: { msgpackr: 'msgpackr/index-no-eval' },
    format: 'cjs',
    platform: 'node',
    target: 'node20.19',
    logLevel: 'warning',
    // Of the server's modules, which are looked at and left out.
    logOverride: { 'empty-import-meta': 'silent' },
  });
}

/** Makes an embedded store return the classes and types of `flotilla/client` instead of a second copy. */
function shareClient(made) {
  for (const extension of ['js', 'd.ts']) {
    const path = join(made, `src/node/embedded/client-entry.${extension}`);
    writeFileSync(path, readFileSync(path, 'utf8').replaceAll('../../client/index.js', '../../../client.cjs'));
  }
}

/** The node and the test kit as one CommonJS module without `import()`, because Jest loads nothing else by default. */
async function bundleNode(root, made) {
  const { build: bundle } = await import(packageFile(root, 'esbuild/lib/main.js'));
  const types = readFileSync(join(made, 'src/testing/index.d.ts'), 'utf8');
  writeFileSync(join(made, 'testing.d.cts'), types.replaceAll('../client/index.js', './client.cjs'));
  writeFileSync(join(made, 'testing.cjs'), "exports.createTestCluster = require('./node.cjs').createTestCluster;\n");
  const [node, kit] = ['./src/node/index.js', './src/testing/index.js'].map((path) => `export * from '${path}';\n`);
  writeFileSync(join(made, 'node.d.cts'), node);
  await bundle({
    stdin: { contents: node + kit, resolveDir: made },
    outfile: join(made, 'node.cjs'),
    absWorkingDir: root,
    bundle: true,
    packages: 'external',
    external: [join(made, 'client.cjs')],
    supported: { 'dynamic-import': false },
    // Worker threads are found relative to the module, and their files are in bin.
    define: { 'import.meta.url': 'moduleUrl' },
    banner: {
      js: "'use strict';\nconst moduleUrl = require('node:url').pathToFileURL(__dirname + '/bin/main.js').href;",
    },
    format: 'cjs',
    platform: 'node',
    target: 'node20.19',
    logLevel: 'warning',
  });
}

/**
 * dts-bundle-generator searches its graph of types once for each pair of a declaration and an export, which would
 * double the build time. This replacement gives the same answers with one search per declaration.
 */
async function cacheTypeUsage(root) {
  const { TypesUsageEvaluator } = await import(packageFile(root, 'dts-bundle-generator/dist/types-usage-evaluator.js'));
  const usersBySymbol = new WeakMap();
  TypesUsageEvaluator.prototype.isSymbolUsedBySymbol = function (symbol, by) {
    if (!usersBySymbol.has(symbol)) {
      const users = new Set([this.getActualSymbol(symbol)]);
      for (const user of users) for (const next of this.nodesParentsMap.get(user) ?? []) users.add(next);
      usersBySymbol.set(symbol, users);
    }
    return usersBySymbol.get(symbol).has(this.getActualSymbol(by));
  };
}

/**
 * Makes `npx flotilla` find the file that package.json names. npx keeps a link
 * to it in the user's cache and never looks whether the file moved since; the
 * shell then goes on to the checkout's own node_modules/.bin.
 */
export function linkCommand(root) {
  const { bin } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const command = join(root, bin.flotilla);
  if (!existsSync(command)) return;
  if ((statSync(command).mode & 0o111) !== 0o111) chmodSync(command, 0o755);
  const folder = join(root, 'node_modules', '.bin');
  const target = relative(folder, command);
  const link = join(folder, 'flotilla');
  if (process.platform === 'win32' || linkTarget(link) === target) return;
  mkdirSync(folder, { recursive: true });
  // Renamed into place: another setup may be doing the same.
  const made = `${link}.${process.pid}`;
  rmSync(made, { force: true });
  symlinkSync(target, made);
  renameSync(made, link);
}

function packageFile(root, path) {
  return pathToFileURL(join(root, 'node_modules', path)).href;
}

function linkTarget(link) {
  return lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() ? readlinkSync(link) : undefined;
}

function fingerprint(root) {
  const hash = createHash('sha256');
  for (const path of [...SETTINGS, ...SOURCES.flatMap((folder) => filesBelow(root, folder))]) {
    const content = readFileSync(join(root, path));
    hash.update(`${path}\0${content.byteLength}\0`).update(content);
  }
  return `${hash.digest('hex')}\n`;
}

function filesBelow(root, folder) {
  if (!existsSync(join(root, folder))) return [];
  return readdirSync(join(root, folder), { withFileTypes: true })
    .sort((one, other) => (one.name < other.name ? -1 : 1))
    .flatMap((entry) =>
      entry.isDirectory() ? filesBelow(root, `${folder}/${entry.name}`) : [`${folder}/${entry.name}`],
    );
}
