import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as v from 'valibot';
import { DEADLINE_MS, until } from '../until.ts';

export const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

const packageJson = v.object({ bin: v.object({ flotilla: v.string() }) });

/** The built executable that package.json exposes to users. `npm test` builds it first. */
export const COMMAND = join(
  ROOT,
  v.parse(packageJson, JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))).bin.flotilla,
);

/**
 * The command that most tests start. The test runner provides a bundle that starts faster (bundle-command.ts).
 * `node --test` runs the sources, which are never out of date. Soak runs and the fault tools use the built command.
 */
export const QUICK_COMMAND =
  process.env['COMMAND_BUNDLE'] || process.env['NODE_TEST_CONTEXT']
    ? join(ROOT, 'test/support/processes/quick-command.cjs')
    : COMMAND;

/** Returns the command of a built checkout, which is the bundle for this one. */
export function commandOf(root: string): string {
  const command = join(root, 'cli/flotilla.cjs');
  return command === COMMAND ? QUICK_COMMAND : command;
}

export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

export interface CommandResult extends Exit {
  readonly stdout: string;
  readonly stderr: string;
}

export interface CommandOptions {
  readonly input?: string | Uint8Array;
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  readonly uid?: number;
  /** After this time the process is killed and the test fails. */
  readonly timeoutMs?: number;
}

/**
 * Returns the environment without the user's cluster settings or the variables that mark a process as started by npm.
 */
export function plainEnvironment(extra: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  const own = Object.entries(process.env).filter(
    ([name]) => !/^(FLOTILLA_|npm_|NODE_TEST_CONTEXT$|NODE_CHANNEL)/i.test(name),
  );
  return { ...Object.fromEntries(own), ...extra };
}

/** Node spends 0.1 s of each start parsing certificates if this variable is set. Only registry clients need it. */
export const NO_EXTRA_CERTIFICATES = { NODE_EXTRA_CA_CERTS: '' };

const living = new Set<CommandProcess>();

/** Kills any commands that a failed test left running, so that the test process can exit. */
export async function killCommands(): Promise<void> {
  for (const command of living) command.kill('SIGKILL');
  await Promise.all([...living].map((command) => command.ended));
}

/** A child process and its output so far. */
export class CommandProcess {
  stdout = '';
  stderr = '';
  exit: Exit | undefined;
  readonly ended: Promise<Exit>;
  private readonly child: ChildProcess;

  constructor(program: string, args: readonly string[], options: CommandOptions = {}) {
    const { cwd, uid, env = {} } = options;
    this.child = spawn(program, args, {
      env: plainEnvironment(env),
      stdio: ['pipe', 'pipe', 'pipe'],
      ...(cwd === undefined ? {} : { cwd }),
      ...(uid === undefined ? {} : { uid, gid: uid }),
    });
    this.child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.stdout += text;
    });
    this.child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.stderr += text;
    });
    living.add(this);
    // Ignore EPIPE, because a command with invalid arguments exits without reading stdin.
    this.child.stdin?.on('error', () => undefined);
    this.ended = new Promise((resolve) => {
      const end = (exit: Exit): void => {
        this.exit ??= exit;
        living.delete(this);
        resolve(this.exit);
      };
      this.child.once('error', (error) => {
        this.stderr += error.message;
        end({ code: null, signal: null });
      });
      this.child.once('close', (code, signal) => end({ code, signal }));
    });
  }

  get pid(): number {
    return this.child.pid ?? 0;
  }

  write(text: string): void {
    this.child.stdin?.write(text);
  }

  endInput(input: string | Uint8Array = ''): void {
    this.child.stdin?.end(input);
  }

  kill(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** Waits until stdout matches the regular expression, or equals the string exactly. */
  async waitForOutput(pattern: RegExp | string): Promise<void> {
    const said = (): boolean => (typeof pattern === 'string' ? this.stdout === pattern : pattern.test(this.stdout));
    const state = (): string => `${JSON.stringify(this.exit)}\n${this.stdout}\n${this.stderr}`;
    await until(`it prints ${String(pattern)}`, () => said() || this.exit !== undefined, { state });
    assert.ok(said(), `it exited without printing ${String(pattern)}: ${state()}`);
  }

  async result(timeoutMs = DEADLINE_MS): Promise<CommandResult> {
    let late = false;
    const timer = setTimeout(() => {
      late = true;
      this.kill('SIGKILL');
    }, timeoutMs);
    const exit = await this.ended;
    clearTimeout(timer);
    assert.ok(!late, `it did not end within ${timeoutMs} ms\n${this.stdout.slice(-2000)}\n${this.stderr.slice(-2000)}`);
    return { ...exit, stdout: this.stdout, stderr: this.stderr };
  }
}

export function startFlotilla(args: readonly string[], options: CommandOptions = {}): CommandProcess {
  return new CommandProcess(process.execPath, [options.uid === undefined ? QUICK_COMMAND : COMMAND, ...args], {
    ...options,
    env: { ...NO_EXTRA_CERTIFICATES, ...options.env },
  });
}

/** Runs the CLI to completion. */
export async function flotilla(args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  const command = startFlotilla(args, options);
  command.endInput(options.input);
  return await command.result(options.timeoutMs);
}
