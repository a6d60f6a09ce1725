const { existsSync, readFileSync, renameSync, writeFileSync } = require('node:fs');
const { createRequire } = require('node:module');
const { cachedDataVersionTag } = require('node:v8');
const { compileFunction } = require('node:vm');

/** Runs a script of test/runner/bundle-command.ts with V8's code cache. */
exports.runBundle = (filename, checkout) => {
  // A cache is valid for one version of V8, one set of flags and one startup snapshot.
  const cache = `${filename}.v8-${cachedDataVersionTag()}`;
  const options = existsSync(cache) ? { cachedData: readFileSync(cache) } : { produceCachedData: true };
  const source = readFileSync(filename, 'utf8');
  const compile = (more) => compileFunction(source, ['require', 'checkout'], { filename, ...more });
  let run = compile(options);
  if (run.cachedDataRejected) run = compile({ produceCachedData: true });
  if (run.cachedDataProduced) save(cache, run.cachedData);
  run(createRequire(filename), checkout);
};

function save(cache, bytes) {
  try {
    writeFileSync(`${cache}.${process.pid}`, bytes);
    renameSync(`${cache}.${process.pid}`, cache);
  } catch (error) {
    // The chart's pods run as another user, who can do without the cache.
    if (error.code !== 'EACCES') throw error;
  }
}
