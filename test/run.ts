/**
 * Runs the tests: `npm test -- [--list] [--record] [--resume] [--soak] [SET | PATH]…`.
 * A set is `quick` (the default), `slow` or `long`, and a path is a test file or a directory. `--list` prints the files
 * instead of running them. `--record` stores their durations. `--resume` skips those that passed in an interrupted run
 * of the same command on the same commit. `--soak` runs only the random and repeated tests among them, with many more
 * seeds and rounds.
 *
 * Prints one line per file, then the failures, then a summary. Exits with 1 if a test fails or times out, if a file
 * contains no test, or if there is nothing to run.
 */

import { setMaxListeners } from 'node:events';
import { availableParallelism } from 'node:os';
import { join, relative, resolve, sep } from 'node:path';
import { parseArgs } from 'node:util';
import { onParentGone } from '../scripts/parent.ts';
import { runBatch } from './runner/batch-process.ts';
import { bundleCommand } from './runner/bundle-command.ts';
import { recordDurations } from './runner/durations.ts';
import { PassRecord } from './runner/resume.ts';
import { batchesOf, isLong, isScalable, runsAlone, SETS, setOf, testFiles } from './runner/sets.ts';

const ROOT = resolve(import.meta.dirname, '..');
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
const FLAG = { type: 'boolean' };
await main(parseArgs({ options: { list: FLAG, record: FLAG, resume: FLAG, soak: FLAG }, allowPositionals: true }));

async function main({ values: { list, record, resume, soak }, positionals: args }) {
  const files = chosen(args.length > 0 ? args : ['quick']).filter((file) => !soak || isScalable(file));
  if (list) return process.stdout.write(files.map((file) => `${file}\n`).join(''));
  if (files.length === 0) return fail(`no test file found${args.length > 0 ? ` for ${args.join(' ')}` : ''}`);
  if (soak) process.env['SOAK'] = '1';
  const passes = resume ? openPassRecord(files) : undefined;
  // Some long tests check the package's type declarations, which `npm test` does not otherwise need.
  if (args.includes('long')) await (await import('../scripts/setup.ts')).setup({ declarations: true });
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
  const pending = files.filter((file) => !passes?.earlier.some((result) => result.file === file));
  const together = pending.filter((file) => !runsAlone(file));
  const alone = pending.filter(runsAlone).map((file) => [file]);
  await runAll(process.env['SOAK'] ? together.map((file) => [file]) : batchesOf(together), JOBS, onResult, passes);
  await runAll(alone, 1, onResult, passes);
  if (record) recordDurations(results, testFiles());
  summarize(results, files.length, passes ? closePassRecord(passes) : []);
}

function openPassRecord(files) {
  const passes = PassRecord.open(files);
  if (passes === undefined) {
    console.log('The checkout has uncommitted or untracked changes, so all files run and this run cannot be resumed.');
  } else if (passes.earlier.length === 0) {
    console.log(
      `All files run, because none has passed in an interrupted run on ${passes.commit} with these settings.`,
    );
  } else {
    console.log(`Resuming an interrupted run on ${passes.commit}. These files passed in it, and are skipped:`);
    for (const result of passes.earlier) console.log(`ok    earlier  ${result.file}  (${countsOf([result])})`);
  }
  return passes;
}

/** Returns the earlier results that count for this run. */
function closePassRecord(passes) {
  if (passes.hasCheckoutChanged()) {
    console.log(
      `The checkout changed during this run. Its result does not hold for the commit, and no skipped file counts.`,
    );
    return [];
  }
  // A run that reaches its end is final even if it failed. Otherwise a second run would be a retry of flaky tests.
  if (!stop.signal.aborted) passes.delete();
  return passes.earlier;
}

async function runAll(batches, jobs, onResult, passes) {
  const work = async () => {
    while (batches.length > 0 && !stop.signal.aborted) {
      const files = batches.shift();
      const results = [];
      const collect = (result) => {
        results.push(result);
        onResult(result);
      };
      const options = { timeoutMs: timeoutMsOf(files), signal: stop.signal, onResult: collect };
      const remaining = await runBatch(files, options);
      if (remaining.length > 0) batches.unshift(remaining);
      // An error at exit can come from any file of the process, and another file's failure hides it.
      if (results.length === files.length && results.every(({ failures }) => failures.length === 0))
        passes?.add(results);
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

function summarize(current, fileCount, earlier) {
  const results = [...earlier, ...current];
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
  const resumed = earlier.length > 0 ? ` (${earlier.length} of them in an interrupted run, ${current.length} now)` : '';
  console.log(`${countsOf(results)} in ${results.length} of ${fileCount} files${resumed}, ${seconds} s`);
  if (failed.length > 0 || results.length !== fileCount) process.exitCode ||= 1;
}

/** Returns the first and last lines of a message. */
function abbreviate(message) {
  const lines = message.trim().split('\n');
  return [...new Set([lines[0], lines.at(-1)])].map((line) => line.slice(0, 200)).join(' … ');
}

/** Returns the selected test files, relative to the root, in a fixed order. */
function chosen(args) {
  const all = testFiles();
  const selects = (arg, file) => {
    if (SETS.includes(arg)) return setOf(file) === arg;
    const path = relative(ROOT, resolve(invokedFrom, arg)).replaceAll(sep, '/');
    return file === path || file.startsWith(`${path}/`);
  };
  const unknown = args.find((arg) => !SETS.includes(arg) && !all.some((file) => selects(arg, file)));
  if (unknown === undefined) return all.filter((file) => args.some((arg) => selects(arg, file)));
  fail(`${unknown} matches no test file; pass a set (${SETS.join(', ')}) or paths below test/`);
  return [];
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
