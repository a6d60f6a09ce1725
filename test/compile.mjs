/**
 * Compiles the tests and the code they import to JavaScript, once for all test processes. Loading TypeScript through
 * tsx instead costs each process one to two seconds of CPU time.
 */
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { SourceMap } from 'node:module';
import { basename, dirname, join, relative, sep } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { transform } from 'esbuild';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const OUTPUT = join(ROOT, '.setup', 'tests');
const FOLDERS = ['src', 'cli', 'web', 'scripts', 'bench', 'test'];
const SETTINGS = ['test/compile.mjs', 'tsconfig.json', 'package-lock.json'];

/** The absolute path of the output for a source file, given relative to the root. */
export function compiledPath(source) {
  return join(OUTPUT, source.replace(/\.ts$/, '.js'));
}

/** Compiles the files that changed since the last call, and deletes outputs whose source is gone. */
export async function compile() {
  // A benchmark installs its peers below `bench`.
  const sources = filesIn(ROOT).filter((path) => /\.(ts|[cm]js|json)$/.test(path) && !path.includes('/node_modules/'));
  const wanted = new Set(sources.map(compiledPath));
  for (const path of filesIn(OUTPUT).map((file) => join(OUTPUT, file))) {
    if (path.endsWith('.js') && !wanted.has(path)) rmSync(path, { force: true });
  }
  const settingsMs = Math.max(...SETTINGS.map((path) => changedMs(join(ROOT, path))));
  const isStale = (path) => changedMs(compiledPath(path)) <= Math.max(settingsMs, changedMs(join(ROOT, path)));
  const tsconfigRaw = readFileSync(join(ROOT, 'tsconfig.json'), 'utf8');
  await Promise.all(sources.filter(isStale).map((path) => compileFile(path, tsconfigRaw)));
}

/** Points the stack traces in a text to the sources. `--enable-source-maps` would load every map in every process. */
export function withSourcePositions(text) {
  return text.replace(/(file:\/\/\/\S+\.js):(\d+):(\d+)/g, (position, url, line, column) => {
    const path = `${fileURLToPath(url)}.map`;
    if (!existsSync(path)) return position;
    const entry = new SourceMap(JSON.parse(readFileSync(path, 'utf8'))).findEntry(line - 1, column - 1);
    if (entry.originalSource === undefined) return position;
    return `${join(dirname(path), entry.originalSource)}:${entry.originalLine + 1}:${entry.originalColumn + 1}`;
  });
}

async function compileFile(source, tsconfigRaw) {
  const output = compiledPath(source);
  const sourcefile = relative(dirname(output), join(ROOT, source)).replaceAll(sep, '/');
  if (!source.endsWith('.ts')) return replace(output, (path) => refer(source, path));
  // Tests find fixtures relative to their source. The product finds its worker threads beside the compiled file.
  const banner = /^(src|cli)\//.test(source)
    ? ''
    : `import.meta.url = new URL(${JSON.stringify(sourcefile)}, import.meta.url).href;`;
  const { code, map } = await transform(readFileSync(join(ROOT, source), 'utf8'), {
    loader: 'ts',
    target: 'node26',
    sourcemap: true,
    sourcesContent: false,
    sourcefile,
    tsconfigRaw,
    banner,
  });
  replace(`${output}.map`, (path) => writeFileSync(path, map));
  replace(output, (path) => writeFileSync(path, `${code}//# sourceMappingURL=${basename(output)}.map\n`));
}

/**
 * Writes a module that forwards to a JavaScript source, so that the source runs from its own folder. A symbolic link
 * would need a privilege on Windows.
 */
function refer(source, output) {
  const path = join(ROOT, source);
  if (source.endsWith('.json')) return copyFileSync(path, output);
  const text = source.endsWith('.cjs')
    ? `module.exports = require(${JSON.stringify(path)});\n`
    : `export * from ${JSON.stringify(pathToFileURL(path))};\n`;
  writeFileSync(output, text);
}

/** Replaces a file atomically, because another test run may be reading it. */
function replace(path, create) {
  const temporary = `${path}.${process.pid}`;
  mkdirSync(dirname(path), { recursive: true });
  create(temporary);
  renameSync(temporary, path);
}

function filesIn(root) {
  return FOLDERS.filter((folder) => changedMs(join(root, folder)) > 0).flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true }).map((path) => `${folder}/${path.replaceAll(sep, '/')}`),
  );
}

/** Returns the ctime, or 0 if the file is missing. Unlike mtime, it advances when an older file is moved into place. */
function changedMs(path) {
  return statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? 0;
}
