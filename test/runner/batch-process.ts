/** Runs a batch of test files in a child process, and kills the process if a test hangs. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { FILE_MARKER } from './batch-reporter.ts';

const OUTPUT_CHARACTERS_MAX = 20_000;
/** The minimum timeout for loading a file, which includes starting the process. */
const LOADING_TIMEOUT_MS = 300_000;
const NODE_ARGUMENTS = [
  // `collectGarbage` needs it on a version of Node.js whose V8 flags are untested.
  '--expose-gc',
  '--require',
  fileURLToPath(new URL('untracked-promises.cjs', import.meta.url)),
  `--test-reporter=${new URL('batch-reporter.ts', import.meta.url)}`,
  fileURLToPath(new URL('batch.ts', import.meta.url)),
];

/**
 * Calls `onResult` once for each file that ran. Returns the files that did not run because another one ended the
 * process. A test times out if neither it nor a subtest begins or ends for `timeoutMs`.
 */
export async function runBatch(files, { timeoutMs, signal, onResult }) {
  const child = spawn(process.execPath, NODE_ARGUMENTS, {
    env: { ...process.env, TEST_BATCH: JSON.stringify(files) },
    stdio: ['pipe', 'pipe', 'pipe', 'pipe'],
  });
  const batch = new BatchProgress(files, onResult);
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', (text) => batch.print(text));
  let hasTimedOut = false;
  let watchdog: NodeJS.Timeout | undefined;
  const limitMs = () => (batch.isLoading ? Math.max(timeoutMs, LOADING_TIMEOUT_MS) : timeoutMs);
  const restartWatchdog = () => {
    clearTimeout(watchdog);
    watchdog = setTimeout(() => {
      hasTimedOut = true;
      child.kill('SIGKILL');
    }, limitMs());
  };
  restartWatchdog();
  const messages = createInterface({ input: child.stdio[3] }).on('line', (line) => {
    // The last line of a killed process can be incomplete.
    if (line.endsWith('}')) batch.receive(JSON.parse(line));
    restartWatchdog();
  });
  const stop = () => child.kill('SIGTERM');
  signal.addEventListener('abort', stop);
  const [[code, exitSignal]] = await Promise.all([once(child, 'exit'), once(messages, 'close')]);
  clearTimeout(watchdog);
  signal.removeEventListener('abort', stop);
  // A leaked child of the test may keep the output open, so its end is not awaited.
  await new Promise(setImmediate);
  for (const stream of child.stdio) stream.destroy();
  if (signal.aborted) return [];
  if (hasTimedOut) return batch.abort(`timed out after ${limitMs() / 1000} s`);
  return batch.finish(code, `the process exited with ${exitSignal ?? `code ${code}`}`);
}

/** Collects the messages of batch.ts and batch-reporter.ts into one result per file. */
class BatchProgress {
  isLoading = true;
  #results;
  #onResult;
  #reported = 0;
  /** The index of the file that is loading or running. */
  #current = 0;
  #startMs = performance.now();
  /** The stack of running tests, outermost first. */
  #running = [];

  constructor(files, onResult) {
    this.#results = files.map((file) => ({ file, passed: 0, skipped: 0, failures: [], output: '', durationMs: 0 }));
    this.#onResult = onResult;
  }

  print(text, index = this.#current) {
    const result = this.#results[index];
    result.output = (result.output + text).slice(-OUTPUT_CHARACTERS_MAX);
  }

  receive({ type, index, name, ...rest }) {
    const result = this.#results[index];
    if (type === 'loading' || type === 'running') this.#switchTo(index);
    else if (type === 'loaded') this.isLoading = false;
    else if (type === 'begin' && name !== FILE_MARKER) this.#running.push(name);
    else if (type === 'end') this.#running = this.#running.filter((other) => other !== name);
    else if (type === 'note') this.print(`${rest.text}\n`, index);
    else if (type === 'pass') result.passed++;
    else if (type === 'skip') result.skipped++;
    else if (type === 'fail') result.failures.push({ name, ...rest });
    // Results arrive in order, so a file is complete when the first result of a later one arrives.
    if (type === 'pass' || type === 'fail') this.#reportBefore(Math.min(index, this.#current));
  }

  /** Handles the exit of the process. Returns the files that did not run. */
  finish(code, reason) {
    const isComplete = !this.isLoading && this.#running.length === 0 && this.#current === this.#results.length - 1;
    const hasFailed = this.#results.some(({ failures }) => failures.length > 0);
    if (!isComplete || (code !== 0 && !(code === 1 && hasFailed))) return this.abort(reason);
    this.#switchTo(this.#current);
    this.#reportBefore(this.#results.length);
    return [];
  }

  /** Fails the running test. Returns the files that did not run. */
  abort(message) {
    const failed = this.#results[this.#current];
    const outside = this.isLoading ? 'the file loads' : 'outside a test (a hook, a leaked handle or an uncaught error)';
    const output = this.#running.length > 0 ? '' : this.#results.map((result) => result.output).join('');
    failed.output = output || failed.output;
    failed.failures.push({ name: this.#running.join(' > ') || outside, message, details: message });
    this.#switchTo(this.#current);
    // The reporter lags behind the tests, so results of the preceding files may be lost with the process.
    this.#onResult(failed);
    return this.#results
      .slice(this.#reported)
      .filter((result) => result !== failed)
      .map(({ file }) => file);
  }

  #switchTo(index) {
    const nowMs = performance.now();
    this.#results[this.#current].durationMs += nowMs - this.#startMs;
    this.#startMs = nowMs;
    this.#current = index;
    this.#running = [];
  }

  #reportBefore(index) {
    while (this.#reported < index) this.#onResult(this.#results[this.#reported++]);
  }
}
