/** Runs the bundle of test/bundle-command.mjs like cli/flotilla.cjs. */
const { join } = require('node:path');
const { runBundle } = require('./run-bundle.cjs');

process.on('SIGUSR1', () => undefined);
process.env.UV_THREADPOOL_SIZE ??= '8';

runBundle(process.env.COMMAND_BUNDLE, join(__dirname, '../../..'));
