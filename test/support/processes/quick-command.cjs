/** Like cli/flotilla.cjs, but runs the bundle of test/runner/bundle-command.ts, or the sources if there is none. */
const { enableCompileCache } = require('node:module');
const { join } = require('node:path');
const { runBundle } = require('./run-bundle.cjs');

const ROOT = join(__dirname, '../../..');

process.on('SIGUSR1', () => undefined);
process.env.UV_THREADPOOL_SIZE ??= '8';

if (process.env.COMMAND_BUNDLE) runBundle(process.env.COMMAND_BUNDLE, ROOT);
else {
  enableCompileCache(join(ROOT, '.setup/compile-cache'));
  void import('../../../cli/main.ts');
}
