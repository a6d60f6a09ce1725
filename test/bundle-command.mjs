/**
 * The tests start the command hundreds of times, and much of each start goes into loading 400 modules. This
 * bundles the built command and its JavaScript dependencies into one script for support/processes/bundled-command.cjs.
 * The tests of the package, the examples and the docs, and all soak tests, run the command as it ships.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';

/** Some dependencies find their proto files through `__dirname`. */
const originalDirectories = {
  name: 'original-directories',
  setup: (builder) =>
    builder.onLoad({ filter: /node_modules.*\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll(/\b__dirname\b/g, () => JSON.stringify(dirname(path))),
    })),
};

/** Returns the path of the bundle, or undefined if the command is not built. */
export async function bundleCommand(root) {
  const stamp = join(root, 'dist/.built-from');
  if (!existsSync(stamp)) return undefined;
  const folder = join(root, '.setup/command');
  const name = `${readFileSync(stamp, 'utf8').trim()}.cjs`;
  const path = join(folder, name);
  if (existsSync(path)) return path;
  const { outputFiles } = await build({
    stdin: { contents: entryPoint(root), resolveDir: join(root, 'dist/cli') },
    bundle: true,
    write: false,
    banner: { js: "'use strict';" },
    minifyWhitespace: true,
    lineLimit: 200,
    legalComments: 'none',
    format: 'cjs',
    platform: 'node',
    target: 'node20.19',
    supported: { 'dynamic-import': false },
    external: ['classic-level', '@node-rs/crc32', 'koffi', 'msgpackr', 'snappy', 'tinypool'],
    define: { 'import.meta.url': JSON.stringify(pathToFileURL(join(root, 'dist/bin/main.js'))) },
    plugins: [originalDirectories],
  });
  mkdirSync(folder, { recursive: true });
  for (const old of readdirSync(folder)) if (!old.startsWith(name)) rmSync(join(folder, old), { force: true });
  writeFileSync(`${path}.${process.pid}`, outputFiles[0].text);
  renameSync(`${path}.${process.pid}`, path);
  return path;
}

/** A script cannot use `await` at the top level. */
function entryPoint(root) {
  const main = readFileSync(join(root, 'dist/cli/main.js'), 'utf8');
  return `${main.match(/^import .*/gm).join('\n')}\n(async () => {${main.replace(/^(import |#!).*/gm, '')}})();`;
}
