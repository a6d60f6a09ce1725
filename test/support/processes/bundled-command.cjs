/** Runs the bundle of test/bundle-command.mjs like cli/flotilla.cjs, with V8's code cache. */
const { existsSync, readFileSync, renameSync, writeFileSync } = require('node:fs');
const { cachedDataVersionTag } = require('node:v8');
const { compileFunction } = require('node:vm');

process.on('SIGUSR1', () => undefined);
process.env.UV_THREADPOOL_SIZE ??= '8';

const filename = process.env.COMMAND_BUNDLE;
// A cache is valid for one version of V8 and one set of flags.
const cache = `${filename}.v8-${cachedDataVersionTag()}`;
const options = existsSync(cache) ? { cachedData: readFileSync(cache) } : { produceCachedData: true };
const run = compileFunction(readFileSync(filename, 'utf8'), ['require'], { filename, ...options });
if (run.cachedDataProduced) {
  writeFileSync(`${cache}.${process.pid}`, run.cachedData);
  renameSync(`${cache}.${process.pid}`, cache);
}
run(require);
