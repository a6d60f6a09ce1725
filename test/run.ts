/**
 * Runs the tests: `node test/run.ts [--list | --record] [SET | PATH …]`.
 * A path is a test file or a directory; sets.ts and ci-set.ts define the sets. `--list` prints the files instead of
 * running them. `--record` stores their durations in durations.json.
 *
 * Prints one line per file, then the failures, then a summary. Exits with 1 if a test fails or times out, if a file
 * contains no test, or if there is nothing to run.
 */

import { setMaxListeners } from 'node:events';
import { readdirSync, statSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { onParentGone } from '../scripts/parent.ts';
import { runBatch } from './runner/batch-process.ts';
import { bundleCommand } from './runner/bundle-command.ts';
import { changedTests, ciSet, defaultBase } from './runner/ci-set.ts';
import { recordDurations } from './runner/durations.ts';
import { batchesOf, isLong, runsAlone, SETS } from './runner/sets.ts';

const ROOT = resolve(fileURLToPath(new URL('..', import.meta.url)));
/** Longer than the deadline of `until`, whose message says more than a timeout does. */
const TIMEOUT_SECONDS = 180;
const LONG_TIMEOUT_SECONDS = 20 * 60;
/** The number of cores plus one, because some test is always waiting. More jobs cause timeouts on slow machines. */
const JOBS = Number(process.env['TEST_JOBS'] ?? Math.min(availableParallelism() + 1, 8));
const SIGNAL_NUMBERS = { SIGHUP: 1, SIGINT: 2, SIGTERM: 15 };

const invokedFrom = process.cwd();
process.chdir(ROOT);
// Isolate the tests from the user's cluster settings and from any enclosing test run.
for (const name of Object.keys(process.env)) {
  if (name.startsWith('FLOTILLA_') || name === 'NODE_TEST_CONTEXT') Reflect.deleteProperty(process.env, name);
}
process.env['XDG_CONFIG_HOME'] = join(ROOT, '.setup/no-configuration');
process.env['AWS_EC2_METADATA_DISABLED'] = 'true';
// The cache holds each module with its types stripped, which halves the time that a process needs to load the sources.
process.env['NODE_COMPILE_CACHE'] = join(ROOT, '.setup/compile-cache');

const stop = new AbortController();
// Every running process adds a listener.
setMaxListeners(0, stop.signal);
stopWithParent();
await main(process.argv.slice(2));

async function main([first, ...rest]) {
  const isList = first === '--list';
  const isRecorded = first === '--record';
  const args = isList || isRecorded || first === undefined ? rest : [first, ...rest];
  const files = chosen(args);
  if (isList) return process.stdout.write(files.map((file) => `${file}\n`).join(''));
  if (files.length === 0) return fail(`no test file found${args.length > 0 ? ` for ${args.join(' ')}` : ''}`);
  if (args[0] === 'soak') process.env['SOAK'] = '1';
  process.env['COMMAND_BUNDLE'] = (process.env['SOAK'] ? undefined : await bundleCommand(ROOT)) ?? '';

  const results = [];
  const onResult = (result) => {
    if (result.passed + result.skipped + result.failures.length === 0) {
      const message = 'the file contains no test';
      result.failures.push({ name: 'no test ran', message, details: message });
    }
    results.push(result);
    console.log(lineOf(result));
  };
  const together = files.filter((file) => !runsAlone(file));
  const alone = files.filter(runsAlone).map((file) => [file]);
  await runAll(process.env['SOAK'] ? together.map((file) => [file]) : batchesOf(together), JOBS, onResult);
  await runAll(alone, 1, onResult);
  if (isRecorded) recordDurations(results, testFiles('test'));
  summarize(results, files.length);
}

async function runAll(batches, jobs, onResult) {
  const work = async () => {
    while (batches.length > 0 && !stop.signal.aborted) {
      const files = batches.shift();
      const remaining = await runBatch(files, { timeoutMs: timeoutMsOf(files), signal: stop.signal, onResult });
      if (remaining.length > 0) batches.unshift(remaining);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
}

function timeoutMsOf(files) {
  const standard = process.env['SOAK'] || files.some(isLong) ? LONG_TIMEOUT_SECONDS : TIMEOUT_SECONDS;
  return 1000 * Number(process.env['TEST_TIMEOUT_SECONDS'] ?? standard);
}

function lineOf(result) {
  const status = result.failures.length > 0 ? 'FAIL' : 'ok  ';
  return `${status} ${(result.durationMs / 1000).toFixed(1).padStart(6)} s  ${result.file}  (${countsOf([result])})`;
}

function countsOf(results) {
  const sum = (countOf) => results.reduce((total, result) => total + countOf(result), 0);
  const counts = [
    [sum(({ passed }) => passed), 'passed'],
    [sum(({ failures }) => failures.length), 'failed'],
    [sum(({ skipped }) => skipped), 'skipped'],
  ];
  return counts.flatMap(([count, word], at) => (count > 0 || at === 0 ? `${count} ${word}` : [])).join(', ');
}

function summarize(results, fileCount) {
  const failed = results.filter(({ failures }) => failures.length > 0);
  for (const { file, failures, output } of failed) {
    for (const { name, details } of failures) console.log(`\n--- ${file}: ${name}\n${details}`);
    if (output !== '') console.log(`\n--- Output of ${file}\n${output.trimEnd()}`);
  }
  console.log();
  // Repeat the failures in short, because some CI systems keep only the end of the output.
  for (const { file, failures } of failed) {
    for (const { name, message } of failures) console.log(`failed: ${file}: ${name}: ${abbreviate(message)}`);
  }
  const seconds = Math.round(performance.now() / 1000);
  console.log(`${countsOf(results)} in ${results.length} of ${fileCount} files, ${seconds} s`);
  if (failed.length > 0 || results.length !== fileCount) process.exitCode ||= 1;
}

/** Returns the first and last lines of a message. */
function abbreviate(message) {
  const lines = message.trim().split('\n');
  return [...new Set([lines[0], lines.at(-1)])].map((line) => line.slice(0, 200)).join(' … ');
}

/** Returns the selected test files, relative to the root, in a fixed order. */
function chosen(args) {
  const all = testFiles('test');
  if (args.join() === 'ci') return chosenForCi(all);
  if (isSelection(args)) return all.filter(SETS[args[0] ?? 'all']);
  const paths = args.map((path) => relative(ROOT, resolve(invokedFrom, path)).replaceAll(sep, '/'));
  const unknown = paths.find((path) => !all.some((file) => file === path || file.startsWith(`${path}/`)));
  if (unknown === undefined)
    return all.filter((file) => paths.some((path) => file === path || file.startsWith(`${path}/`)));
  fail(`${unknown} matches no test file; pass a set (${Object.keys(SETS).join(', ')}, ci) or paths below test/`);
  return [];
}

function chosenForCi(all) {
  const { selected, omitted } = ciSet(all, changedTests(ROOT, process.env['CI_BASE'] || defaultBase(ROOT)));
  if (omitted.length > 0) {
    const command = ['node test/run.ts', ...omitted].join(' \\\n  ');
    process.stderr.write(`test: these changed files do not fit into CI's time; run them yourself:\n${command}\n`);
  }
  return selected;
}

function isSelection(args) {
  return args.length === 0 || (args.length === 1 && Object.hasOwn(SETS, args[0]));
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
