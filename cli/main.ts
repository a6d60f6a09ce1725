#!/usr/bin/env node
import { nameLookups, outsideFiles } from '../src/blocking-io/index.ts';
import { exitWithoutThreads, preventExitDeadlock } from '../src/platform/index.ts';
import { runCommandLine } from './command-line.ts';
import { printClientWarnings, watchStdout } from './io/output.ts';

preventExitDeadlock();
process.on('exit', (exitCode) => {
  // A name server or a mount may never release its thread. Later listeners do not run.
  if (nameLookups.share.isInUse || outsideFiles.isInUse) exitWithoutThreads(exitCode);
});
const exitCodeOf = watchStdout();
// Ignore errors on stderr. The exit code still reports the outcome, and a server must keep running.
process.stderr.on('error', () => undefined);
printClientWarnings();
const code = await runCommandLine(process.argv.slice(2));
// Flush stdout before exiting.
await new Promise<void>((resolve) => process.stdout.write('', () => resolve()));
process.exit(exitCodeOf(code));
