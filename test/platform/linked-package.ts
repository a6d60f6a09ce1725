/** Prints the folder of a module that it loads through a symbolic link, as under pnpm, after opening the log. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { LogSink } from '../../src/telemetry/log-sink.ts';

const require = createRequire(import.meta.url);
const [dir = ''] = process.argv.slice(2);
require(join(dir, 'first.cjs'));
const sink = new LogSink(1, () => undefined);
sink.write(require(join(dir, 'link/second.cjs')).at);
