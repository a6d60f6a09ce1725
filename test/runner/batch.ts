/**
 * The entry point of a test process. Runs the files of TEST_BATCH in order, and tells run.ts which test is running.
 * The messages are synchronous, so they arrive even if the test then blocks the thread.
 */
import { flushCompileCache } from 'node:module';
import { afterEach, beforeEach, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { inspect } from 'node:util';
import { FILE_MARKER, send } from './batch-reporter.ts';

const files = JSON.parse(process.env['TEST_BATCH']);
Reflect.deleteProperty(process.env, 'TEST_BATCH');

// The test harness reports an error outside a test only at exit, and without its stack.
for (const event of ['uncaughtExceptionMonitor', 'unhandledRejection']) {
  process.on(event, (error) => process.stderr.write(`uncaught: ${inspect(error)}\n`));
}
beforeEach(({ name }) => send({ type: 'begin', name }));
afterEach(({ name }) => send({ type: 'end', name }));

// Tests run in the order of registration. The first marker holds them back until all files have loaded, because the
// harness runs the top-level `after` hooks as soon as it has no test left.
const { promise: loaded, resolve: onLoaded } = Promise.withResolvers();
for (const [index, file] of files.entries()) {
  void test(FILE_MARKER, async () => {
    await loaded;
    send({ type: 'running', index });
  });
  send({ type: 'loading', index });
  try {
    await import(pathToFileURL(file).href);
  } catch (error) {
    void test('the file loads', () => Promise.reject(error));
  }
}
// By default the cache is written at exit, too late for the processes that start while this one runs.
flushCompileCache();
send({ type: 'loaded' });
onLoaded();
