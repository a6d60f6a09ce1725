import { type ChildProcessByStdio, spawn } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { NO_EXTRA_CERTIFICATES, QUICK_COMMAND } from './command-process.ts';

/** The built CLI, as users run it. Compiling it for each run would take longer than the run itself. */
export const COMMAND = fileURLToPath(new URL('../../../cli/flotilla.cjs', import.meta.url));

/** A command that runs longer than this is considered hung and is killed. */
const HANGING_MS = 120_000;

export interface CliResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stdoutBytes: Buffer;
  readonly stderr: string;
}

export interface CliOptions {
  readonly stdin?: string | Uint8Array;
  readonly env?: Readonly<Record<string, string>>;
}

/** Starts the CLI in a child process, without the user's FLOTILLA_* variables. */
export function startCli(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): ChildProcessByStdio<Writable, Readable, Readable> {
  return spawn(process.execPath, [QUICK_COMMAND, ...args], {
    env: environmentWith(env),
    stdio: ['pipe', 'pipe', 'pipe'],
    timeout: HANGING_MS,
  });
}

function environmentWith(env: Readonly<Record<string, string>>): NodeJS.ProcessEnv {
  const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('FLOTILLA_')));
  return { ...inherited, ...NO_EXTRA_CERTIFICATES, ...env };
}

/** Runs the CLI to completion with the given file descriptors for stdin and stdout. */
export async function runCliWith(
  stdio: [stdin: number | 'ignore', stdout: number | 'ignore', stderr: 'pipe'],
  args: readonly string[],
): Promise<Pick<CliResult, 'code' | 'stderr'>> {
  const child = spawn(process.execPath, [QUICK_COMMAND, ...args], { env: environmentWith({}), stdio });
  const stderr: Buffer[] = [];
  child.stderr?.on('data', (chunk: Buffer) => stderr.push(chunk));
  const code = await new Promise<number | null>((resolve) => child.on('close', resolve));
  return { code, stderr: Buffer.concat(stderr).toString() };
}

/** Runs the CLI to completion. */
export async function runCli(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  const child = startCli(args, options.env);
  const stdout: Buffer[] = [];
  const stderr: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => stdout.push(chunk));
  child.stderr.on('data', (chunk: Buffer) => stderr.push(chunk));
  // Ignore EPIPE, because a command with invalid arguments exits without reading stdin.
  child.stdin.on('error', () => undefined);
  child.stdin.end(options.stdin ?? '');
  const code = await new Promise<number | null>((resolve) => child.on('close', resolve));
  const stdoutBytes = Buffer.concat(stdout);
  return { code, stdout: stdoutBytes.toString(), stdoutBytes, stderr: Buffer.concat(stderr).toString() };
}
