#!/usr/bin/env node
/**
 * The entry point of `flotilla`. It is not generated, so it exists before the first build.
 *
 * libuv's thread pool runs LevelDB's fsyncs and reads, zlib and DNS, for which four threads are too few. Its size must
 * be set before its first use. The ES module loader uses the pool before any module code runs, so this file is
 * CommonJS.
 */
require('./check-node.cjs');
const { existsSync } = require('node:fs');
const { join } = require('node:path');
const { pathToFileURL } = require('node:url');

// By default, SIGUSR1 makes Node.js open its debugger port to every user of the host.
process.on('SIGUSR1', () => undefined);

const main = join(__dirname, '../dist/bin/main.js');
if (existsSync(main)) {
  process.env.UV_THREADPOOL_SIZE ??= '8';
  void import(pathToFileURL(main).href);
} else {
  process.stderr.write('error: Flotilla is not built yet; run in its folder: npm run setup\n');
  process.exitCode = 1;
}
