/**
 * Runs the tests: `node test/run.mjs [--list] [all | fast | long | unit | soak | PATH …]`. A path is a test file or a
 * directory; sets.mjs defines the sets. `--list` prints the files instead of running them.
 *
 * Files run in one pool of processes, longest first, followed by the few that need the machine to themselves. In a set,
 * the short files of a directory share a process, because loading the code takes longer than running most of them.
 * Exits with 1 if a test fails, if a file contains no test, or if there is nothing to run.
 */

import { setMaxListeners } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { Readable } from 'node:stream';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { onParentGone } from '../scripts/parent.mjs';
import { bundleCommand } from './bundle-command.mjs';
import { compile, compiledPath, sourcePath } from './compile.mjs';
import { ALONE, FIRST, LONG, SLOW } from './sets.mjs';

const ROOT = resolve(fileURLToPath(new URL('..', import.meta.url)));
const FILE_TIMEOUT_MS = 20 * 60_000;
/** The number of cores plus one, because some test is always waiting. More jobs cause timeouts on slow machines. */
const JOBS = Number(process.env['TEST_JOBS'] ?? Math.min(availableParallelism() + 1, 8));
const SLOWEST_SHOWN = Number(process.env['TEST_SLOWEST'] ?? 10);
const SETS = {
  all: () => true,
  fast: (file) => !isLong(file),
  long: isLong,
  unit: isQuick,
  soak: (file) => /^import .*\/(scale|fast-check)\.js';$/m.test(readFileSync(file, 'utf8')),
};
const SIGNAL_NUMBERS = { SIGHUP: 1, SIGINT: 2, SIGTERM: 15 };

const invokedFrom = process.cwd();
process.chdir(ROOT);
// Isolate the tests from the user's cluster settings and from any enclosing test run.
for (const name of Object.keys(process.env)) {
  if (name.startsWith('FLOTILLA_') || name === 'NODE_TEST_CONTEXT') Reflect.deleteProperty(process.env, name);
}
process.env['XDG_CONFIG_HOME'] = join(ROOT, '.setup/no-configuration');
process.env['COMPILED_TESTS'] = compiledPath('');
const { run } = await import('node:test');
const { spec: Spec } = await import('node:test/reporters');

// Node 20 passes process.execArgv to the test files. Later versions use the `execArgv` option.
const execArgv = ['--enable-source-maps', '--require', join(ROOT, 'test/untracked-promises.cjs')];
process.execArgv.push(...execArgv);

const stop = new AbortController();
// Every running test file adds a listener.
setMaxListeners(0, stop.signal);
stopWithParent();
await main(process.argv.slice(2));

async function main([first, ...rest]) {
  const isList = first === '--list';
  const args = isList || first === undefined ? rest : [first, ...rest];
  const files = chosen(args);
  if (isList) return process.stdout.write(files.map((file) => `${file}\n`).join(''));
  if (files.length === 0) return fail(`no test file found${args.length > 0 ? ` for ${args.join(' ')}` : ''}`);
  if (args[0] === 'soak') process.env['SOAK'] = '1';
  const [bundle = ''] = await Promise.all([process.env['SOAK'] ? undefined : bundleCommand(ROOT), compile()]);
  process.env['COMMAND_BUNDLE'] = bundle;
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-tests-'));
  try {
    await runAll(files, isSelection(args), folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** If `gathered` is true, short files share processes, whose entry points are written to `folder`. */
async function runAll(files, gathered, folder) {
  const first = FIRST.filter((file) => files.includes(file));
  const alone = ALONE.filter((file) => files.includes(file));
  const rest = files.filter((file) => !first.includes(file) && !alone.includes(file));
  const shared = gathered ? rest.filter((file) => !file.startsWith('test/cluster/') && !isLong(file)) : [];
  const pool = [
    ...[...first, ...rest.filter((file) => !shared.includes(file))].map(compiledPath),
    ...gather(
      folder,
      'slow',
      shared.filter((file) => !isQuick(file)),
    ),
    ...gather(folder, 'quick', shared.filter(isQuick)),
  ];
  const phases = [
    { files: pool, concurrency: JOBS },
    { files: alone.map(compiledPath), concurrency: 1 },
  ];
  const outcome = { passed: 0, failures: [], empty: [], durationsMs: new Map() };
  const shown = Readable.from(events(phases, outcome)).compose(new Spec());
  for await (const chunk of shown) process.stdout.write(chunk);
  // List the failures last, because some CI systems keep only the end of the output.
  for (const failure of outcome.failures) fail(failure);
  const silent = shared.filter((file) => !outcome.durationsMs.has(file));
  const empty = [...outcome.empty, ...silent];
  if (empty.length > 0 && !stop.signal.aborted) return fail(`no test ran in ${empty.join(', ')}`);
  if (stop.signal.aborted) process.exitCode ||= 1;
  if (outcome.passed + outcome.failures.length === 0) fail('no test ran');
}

/** Yields the events of all phases as a single run, followed by one combined summary. */
async function* events(phases, outcome) {
  const summary = new Map();
  for (const { files, concurrency } of phases) {
    if (files.length === 0 || stop.signal.aborted) continue;
    const options = {
      files,
      concurrency,
      timeout: FILE_TIMEOUT_MS,
      signal: stop.signal,
      execArgv,
    };
    for await (const event of run(options)) {
      count(event, outcome);
      const figure = summaryFigure(event);
      // Drop the per-phase summary event that newer Node versions emit.
      if (event.type === 'test:summary' && event.data.file === undefined) continue;
      if (figure === undefined) yield event;
      else summary.set(figure.name, (summary.get(figure.name) ?? 0) + figure.value);
    }
  }
  for (const message of [...slowest(outcome), ...[...summary].map((figure) => figure.join(' '))]) {
    yield { type: 'test:diagnostic', data: { nesting: 0, message, level: 'info' } };
  }
}

function slowest({ durationsMs }) {
  if (durationsMs.size < 2) return [];
  const files = [...durationsMs].sort(([, a], [, b]) => b - a).slice(0, SLOWEST_SHOWN);
  return ['slowest files:', ...files.map(([file, ms]) => `${(ms / 1000).toFixed(1).padStart(7)} s  ${file}`)];
}

function count(event, outcome) {
  if (event.type !== 'test:pass' && event.type !== 'test:fail') return;
  // Node reports a file without tests as a passed test named after the file.
  const { name, nesting, file, details } = event.data;
  const isFile = nesting === 0 && existsSync(resolve(name)) && /\.test\.m?[jt]s$/.test(name);
  if (!isFile && file !== undefined) {
    const source = sourcePath(file.startsWith('file:') ? fileURLToPath(file) : file);
    outcome.durationsMs.set(source, (outcome.durationsMs.get(source) ?? 0) + (nesting === 0 ? details.duration_ms : 0));
  }
  if (event.type === 'test:fail') outcome.failures.push(failureIn(event.data));
  else if (!isFile) outcome.passed++;
  else if (name.endsWith('.js')) outcome.empty.push(sourcePath(resolve(name)));
}

/** Formats a failure as one line: the test name and the first and last lines of the error message. */
function failureIn({ name, details: { error } }) {
  const lines = String(error?.message).trim().split('\n');
  const ends = [...new Set([lines[0], lines.at(-1)])].map((line) => line.slice(0, 200));
  return `failed: ${name}: ${ends.join(' … ')}${error?.signal ? ` (${error.signal})` : ''}`;
}

function summaryFigure(event) {
  if (event.type !== 'test:diagnostic' || event.data.nesting !== 0) return undefined;
  const found = /^(tests|suites|pass|fail|cancelled|skipped|todo|duration_ms) ([\d.]+)$/.exec(event.data.message);
  return found === null ? undefined : { name: found[1], value: Number(found[2]) };
}

/** Returns the selected test files, relative to the root, in a fixed order. */
function chosen(args) {
  const all = testFiles('test');
  if (isSelection(args)) return all.filter(SETS[args[0] ?? 'all']);
  const paths = args.map((path) => relative(ROOT, resolve(invokedFrom, path)));
  const unknown = paths.find((path) => !all.some((file) => file === path || file.startsWith(`${path}/`)));
  if (unknown === undefined)
    return all.filter((file) => paths.some((path) => file === path || file.startsWith(`${path}/`)));
  fail(`${unknown} matches no test file; pass a set (${Object.keys(SETS).join(', ')}) or paths below test/`);
  return [];
}

function isSelection(args) {
  return args.length === 0 || (args.length === 1 && Object.hasOwn(SETS, args[0]));
}

function isLong(file) {
  return LONG.some((path) => file.startsWith(path));
}

function isQuick(file) {
  return !isLong(file) && !SLOW.some((slow) => file.startsWith(slow));
}

/**
 * Writes one entry point per test directory, which imports its files. The largest directory comes first, so that it
 * does not end up running alone at the end.
 */
function gather(folder, speed, files) {
  const byFolder = new Map();
  for (const file of files) {
    const name = file.split('/').slice(1, -1).join('-');
    byFolder.set(name, [...(byFolder.get(name) ?? []), file]);
  }
  const byLength = [...byFolder].sort(([, a], [, b]) => b.length - a.length);
  return byLength.map(([name, members]) => {
    const path = join(folder, `${speed}-${name}.test.mjs`);
    writeFileSync(path, members.map((file) => `import '${pathToFileURL(compiledPath(file)).href}';\n`).join(''));
    return path;
  });
}

function testFiles(folder) {
  return readdirSync(folder)
    .sort()
    .flatMap((name) => {
      const path = `${folder}/${name}`;
      if (statSync(path).isDirectory()) return testFiles(path);
      return name.endsWith('.test.ts') ? [path] : [];
    });
}

function fail(message) {
  process.stderr.write(`test: ${message}\n`);
  process.exitCode ||= 1;
}

/** Aborts the running test files on a signal or when the parent npm process exits. */
function stopWithParent() {
  for (const [signal, number] of Object.entries(SIGNAL_NUMBERS)) {
    process.on(signal, () => {
      if (stop.signal.aborted) process.exit(128 + number);
      process.exitCode = 128 + number;
      stop.abort();
    });
  }
  onParentGone(() => {
    process.exitCode = 143;
    stop.abort();
  });
}
