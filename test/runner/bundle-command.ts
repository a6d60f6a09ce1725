/**
 * The tests start the command hundreds of times, and much of each start goes into loading 400 modules. This
 * bundles the command and its JavaScript dependencies into one script for support/processes/run-bundle.cjs.
 * The tests of the package, the examples and the docs, and all soak tests, run the command as it ships.
 */
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { build } from 'esbuild';

/** The script receives the checkout's path as `checkout`, so it still works after the checkout has moved. */
const BANNER = `'use strict';
const inCheckout = (path) => require('node:path').join(checkout, path);
const mainUrl = require('node:url').pathToFileURL(inCheckout('dist/bin/main.js')).href;`;

/** Returns the path of the bundle, or undefined if the command is not built. */
export async function bundleCommand(root) {
  const stamp = join(root, 'dist/.built-from');
  if (!existsSync(stamp)) return undefined;
  const folder = join(root, '.setup/command');
  const hash = createHash('sha256')
    .update(readFileSync(stamp))
    .update(readFileSync(new URL(import.meta.url)));
  const name = `${hash.digest('hex')}.cjs`;
  const path = join(folder, name);
  if (existsSync(path)) return path;
  const script = await scriptOf(root, 'cli/main.ts');
  mkdirSync(folder, { recursive: true });
  for (const old of readdirSync(folder)) if (!old.startsWith(name)) rmSync(join(folder, old), { force: true });
  writeFileSync(`${path}.${process.pid}`, script);
  renameSync(`${path}.${process.pid}`, path);
  return path;
}

/** Returns the command of a built checkout as one script. Its worker threads must be in dist/bin. */
export async function scriptOf(root, main) {
  const { outputFiles } = await build({
    stdin: { contents: entryPoint(join(root, main)), resolveDir: dirname(join(root, main)), loader: 'ts' },
    bundle: true,
    write: false,
    banner: { js: BANNER },
    minifyWhitespace: true,
    lineLimit: 200,
    legalComments: 'none',
    format: 'cjs',
    platform: 'node',
    target: 'node26',
    supported: { 'dynamic-import': false },
    external: ['@aws-sdk/*', '@smithy/*', 'classic-level', '@node-rs/crc32', 'koffi', 'msgpackr', 'snappy', 'tinypool'],
    define: { 'import.meta.url': 'mainUrl' },
    plugins: [originalDirectories(realpathSync(root))],
  });
  return outputFiles[0].text;
}

/** Some dependencies find their proto files through `__dirname`. */
function originalDirectories(root) {
  const load = ({ path }) => {
    const directory = `inCheckout(${JSON.stringify(relative(root, dirname(path)))})`;
    return { contents: readFileSync(path, 'utf8').replaceAll(/\b__dirname\b/g, () => directory) };
  };
  return { name: 'original-directories', setup: (builder) => builder.onLoad({ filter: /node_modules.*\.js$/ }, load) };
}

/** A script cannot use `await` at the top level. */
function entryPoint(path) {
  const main = readFileSync(path, 'utf8');
  return `${main.match(/^import .*/gm).join('\n')}\n(async () => {${main.replace(/^(import |#!).*/gm, '')}})();`;
}
