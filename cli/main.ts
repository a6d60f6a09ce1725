#!/usr/bin/env node
import { runCommandLine } from './command-line.js';
import { watchStdout } from './io/output.js';

const exitCodeOf = watchStdout();
// Where nobody reads what is said on stderr, or it can't be written, the exit code still tells; a server goes on.
process.stderr.on('error', () => undefined);
const code = await runCommandLine(process.argv.slice(2));
// What was printed must be with the reader before the process ends.
await new Promise<void>((resolve) => process.stdout.write('', () => resolve()));
process.exit(exitCodeOf(code));
