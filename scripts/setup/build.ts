/** Builds the JavaScript in dist with esbuild, without checking types. declarations.ts adds the type declarations. */
import { createHash } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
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
import { basename, join, relative } from 'node:path';
import type { BuildFailure, BuildOptions, Plugin } from 'esbuild';

const SOURCES = ['src', 'cli', 'web'];
const SETTINGS = [
  'tsconfig.json',
  'tsconfig.build.json',
  'package.json',
  'package-lock.json',
  'scripts/setup/build.ts',
  'scripts/setup/declarations.ts',
];
const FOR_NODE: BuildOptions = {
  bundle: true,
  packages: 'external',
  platform: 'node',
  target: 'node26',
  // An old Node.js must be able to parse the libraries, or they could not tell its user which version they need.
  supported: { using: false },
};

/**
 * Returns the reason for a rebuild, or undefined if dist is up to date. Compares contents instead of timestamps,
 * because git changes timestamps freely and a deleted file has none.
 */
export function buildState(root: string): string | undefined {
  const stamp = join(root, 'dist', '.built-from');
  if (!existsSync(stamp)) return 'not built yet';
  return readFileSync(stamp, 'utf8') === fingerprint(root) ? undefined : 'the sources changed';
}

/**
 * Builds into a temporary directory and then swaps it in, so that dist never mixes two versions or keeps the output of
 * deleted sources.
 */
export async function build(root: string): Promise<void> {
  const made = join(root, '.setup', 'dist');
  rmSync(made, { recursive: true, force: true });
  mkdirSync(made, { recursive: true });
  // Take the fingerprint before compiling, so that a file changed during the build triggers another one.
  const builtFrom = fingerprint(root);
  await Promise.all([bundleServer, bundleClient, bundleForJest, bundleConsole].map((bundle) => bundle(root, made)));
  copyApiExplorer(root, made);
  writeFileSync(join(made, '.built-from'), builtFrom);
  const old = join(root, '.setup', 'dist-before');
  rmSync(old, { recursive: true, force: true });
  const dist = join(root, 'dist');
  if (existsSync(dist)) renameSync(dist, old);
  renameSync(made, dist);
  rmSync(old, { recursive: true, force: true });
}

/**
 * Bundles the command, `flotilla` and `flotilla/offline`, which share their code. Each subcommand loads only its own
 * part. Node.js needs about a millisecond to load a module, which would add 200 ms to the start of an unbundled node.
 */
async function bundleServer(root: string, made: string): Promise<void> {
  const bundle = (entryPoints: Record<string, string>) =>
    esbuild(root, {
      ...FOR_NODE,
      entryPoints,
      outdir: join(made, 'bin'),
      splitting: true,
      format: 'esm',
      plugins: [sharedClient('../client.cjs')],
    });
  await Promise.all([
    bundle({
      main: 'cli/main.ts',
      node: 'src/node/index.ts',
      offline: 'src/offline/index.ts',
      // A worker thread is found by its name, next to the file that starts it.
      'watchdog-thread': 'src/node/watchdog-thread.ts',
      'pool-worker': 'src/node/threads/pool-worker.ts',
    }),
    // This thread needs little of the shared code, which would take 20 MB to load.
    bundle({ 'merge-worker': 'src/storage/index-files/merge-worker.ts' }),
  ]);
}

/** Makes an embedded store use the classes of `flotilla/client`, at this path, instead of a second copy. */
function sharedClient(path: string): Plugin {
  return {
    name: 'shared-client',
    setup: (builder) => builder.onResolve({ filter: /\/client-entry\.ts$/ }, () => ({ path, external: true })),
  };
}

/** The packages that the console bundles. Their licenses ship with it. */
const CONSOLE_PACKAGES = [
  '@fontsource-variable/geist',
  '@fontsource-variable/geist-mono',
  'eventsource-parser',
  'openapi-fetch',
  'preact',
  'uplot',
];

/** Bundles the web console. src/http/console serves these files by name, and `npm run check` checks the types. */
async function bundleConsole(root: string, made: string): Promise<void> {
  await esbuild(root, {
    entryPoints: [
      ...['main.tsx', 'main.css', 'index.html', 'logo.svg'].map((name) => join(root, 'web', name)),
      ...CONSOLE_PACKAGES.map((name) => ({ in: join(root, 'node_modules', name, 'LICENSE'), out: `licenses/${name}` })),
    ],
    outdir: join(made, 'console'),
    outbase: 'web',
    assetNames: '[name]',
    loader: { '.html': 'copy', '.svg': 'copy', '.woff2': 'file', '': 'copy' },
    tsconfig: 'web/tsconfig.json',
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2023',
  });
}

/**
 * Copies the one script of RapiDoc that /v1/docs needs, with its licenses, so that users do not install the package.
 */
function copyApiExplorer(root: string, made: string): void {
  mkdirSync(join(made, 'rapidoc'));
  for (const path of ['dist/rapidoc-min.js', 'dist/rapidoc-min.js.LICENSE.txt', 'LICENSE.txt'])
    copyFileSync(join(root, 'node_modules/rapidoc', path), join(made, 'rapidoc', basename(path)));
}

/**
 * Bundles the client as one CommonJS module, which works with `import`, `require`, Jest and bundlers. They all load the
 * same module, and so share one FlotillaError class.
 */
async function bundleClient(root: string, made: string): Promise<void> {
  await esbuild(root, {
    entryPoints: ['src/client/index.ts'],
    outfile: join(made, 'client.cjs'),
    bundle: true,
    packages: 'external',
    // This entry point of msgpackr loads no native code.
    alias: { msgpackr: 'msgpackr/index-no-eval' },
    format: 'cjs',
    platform: 'node',
    target: 'es2025',
    // This warning comes from server modules, which are parsed but not included.
    logOverride: { 'empty-import-meta': 'silent' },
  });
}

/**
 * Bundles the node and the test kit as one CommonJS module without `import()`, because Jest loads nothing else by
 * default.
 */
async function bundleForJest(root: string, made: string): Promise<void> {
  writeFileSync(join(made, 'testing.cjs'), "exports.createTestCluster = require('./node.cjs').createTestCluster;\n");
  const lines = ['./src/node/index.ts', './src/testing/index.ts'].map((path) => `export * from '${path}';\n`);
  await esbuild(root, {
    ...FOR_NODE,
    stdin: { contents: lines.join(''), resolveDir: root },
    outfile: join(made, 'node.cjs'),
    plugins: [sharedClient('./client.cjs')],
    // This package is only an ES module, so a path makes it part of the bundle.
    alias: { tinyqueue: './node_modules/tinyqueue/index.js' },
    supported: { ...FOR_NODE.supported, 'dynamic-import': false },
    // Worker threads are found relative to the module, and their files are in bin.
    define: { 'import.meta.url': 'moduleUrl' },
    banner: {
      js: "'use strict';\nconst moduleUrl = require('node:url').pathToFileURL(__dirname + '/bin/main.js').href;",
    },
    format: 'cjs',
  });
}

async function esbuild(root: string, options: BuildOptions): Promise<void> {
  // Imported late, because this module loads before the packages are installed.
  const { build: run } = await import('esbuild');
  try {
    await run({ absWorkingDir: root, logLevel: 'warning', ...options });
  } catch (error) {
    // esbuild has already printed any errors in the sources.
    const { errors = [] } = error as Partial<BuildFailure>;
    throw errors.length > 0 ? new Error('the build failed; see the errors above') : error;
  }
}

/**
 * Links the CLI into node_modules/.bin, so that `npx flotilla` finds the file named in package.json. npx caches a link
 * to that file and never checks whether it has moved. If it has, the shell falls back to the checkout's
 * node_modules/.bin.
 */
export function linkCommand(root: string): void {
  const { bin } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const command = join(root, bin.flotilla);
  if (!existsSync(command)) return;
  if ((statSync(command).mode & 0o111) !== 0o111) chmodSync(command, 0o755);
  const folder = join(root, 'node_modules', '.bin');
  const target = relative(folder, command);
  const link = join(folder, 'flotilla');
  if (process.platform === 'win32' || linkTarget(link) === target) return;
  mkdirSync(folder, { recursive: true });
  // Rename the link into place, because another setup may be running concurrently.
  const made = `${link}.${process.pid}`;
  rmSync(made, { force: true });
  symlinkSync(target, made);
  renameSync(made, link);
}

function linkTarget(link: string): string | undefined {
  return lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() ? readlinkSync(link) : undefined;
}

function fingerprint(root: string): string {
  const hash = createHash('sha256');
  for (const path of [...SETTINGS, ...SOURCES.flatMap((folder) => filesBelow(root, folder))]) {
    const content = readFileSync(join(root, path));
    hash.update(`${path}\0${content.byteLength}\0`).update(content);
  }
  return `${hash.digest('hex')}\n`;
}

function filesBelow(root: string, folder: string): string[] {
  if (!existsSync(join(root, folder))) return [];
  return readdirSync(join(root, folder), { withFileTypes: true })
    .sort((one, other) => (one.name < other.name ? -1 : 1))
    .flatMap((entry) =>
      entry.isDirectory() ? filesBelow(root, `${folder}/${entry.name}`) : [`${folder}/${entry.name}`],
    );
}
