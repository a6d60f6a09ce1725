import { EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { Readable, Writable } from 'node:stream';
import { compileFunction } from 'node:vm';
import { type CliOptions, type CliResult, COMMAND, runCli } from './cli.ts';
import { plainEnvironment, ROOT } from './command-process.ts';

const BUNDLE = process.env['COMMAND_BUNDLE'];
const require = createRequire(import.meta.url);
let main: ReturnType<typeof compileFunction> | undefined;

/**
 * Runs a client command in the test's process, for a fraction of a process's CPU time. Each call evaluates the bundle
 * again with its own `process`, so commands share no state. Use `runCli` for signals, file descriptors and commands
 * that open a data directory. Outside test/run.ts there is no bundle, and this starts a process too.
 */
export async function callCli(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  if (!BUNDLE) return await runCli(args, options);
  main ??= compileFunction(readFileSync(BUNDLE, 'utf8'), ['require', 'checkout', 'process'], { filename: BUNDLE });
  const stdout: Buffer[] = [];
  const stderr: Buffer[] = [];
  const input = Readable.from([Buffer.from(options.stdin ?? '')], { objectMode: false });
  const code = await new Promise<number>((exit) => {
    const own = Object.assign(new EventEmitter(), {
      argv: [process.execPath, COMMAND, ...args],
      env: plainEnvironment(options.env),
      stdin: Object.assign(input, { unref: () => undefined }),
      stdout: collectingInto(stdout),
      stderr: collectingInto(stderr),
      exitCode: undefined,
      exit,
      emitWarning: (message, details) => own.emit('warning', { name: details?.type, message }),
    });
    const standIn = new Proxy(own, { get: (_, name) => (name in own ? own[name] : process[name]) });
    main?.((name: string) => (/^(node:)?process$/.test(name) ? standIn : require(name)), ROOT, standIn);
  });
  const stdoutBytes = Buffer.concat(stdout);
  return { code, stdout: stdoutBytes.toString(), stdoutBytes, stderr: Buffer.concat(stderr).toString() };
}

function collectingInto(chunks: Buffer[]): Writable {
  return new Writable({
    write: (chunk, _, done) => {
      chunks.push(Buffer.from(chunk));
      done();
    },
  });
}
