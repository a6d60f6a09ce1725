import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, fstatSync, mkdirSync, openSync, readFileSync, renameSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { escapeControls, LIMITS } from '../../src/base/index.ts';
import { environmentName } from '../../src/node/config/index.ts';
import { isWindows, requestShutdown } from '../../src/platform/index.ts';
import { type NodeLayout, serveArguments } from './layout.ts';
import { BLOCKED_PORTS } from './supervised-node.ts';

const LOG_BYTES_MAX = 16 * 1024 * 1024;
const SHOWN_LINES = 12;
const STOP_TIMEOUT_MS = LIMITS.shutdownMs + 2000;

/**
 * One run of `flotilla serve`, with its output in a file. The node stops when its IPC channel closes, which covers a
 * parent that is killed. It has a separate process group, so that Ctrl-C reaches only the parent.
 */
export class NodeProcess {
  /** Never rejects. */
  readonly exited: Promise<void>;
  /** How the process ended, or undefined while it runs. */
  exit: string | undefined;
  /** Whether this command has killed the process or told it to stop. */
  isEnding = false;
  hasFailed = false;
  private readonly child: ChildProcess;
  private readonly logPath: string;
  private readonly logStart: number;

  constructor(layout: NodeLayout, blockedPorts: readonly number[]) {
    this.logPath = layout.logPath;
    const log = openLog(layout.logPath);
    this.logStart = fstatSync(log).size;
    this.child = spawn(process.execPath, [...process.argv.slice(1, 2), ...serveArguments(layout)], {
      // Clear the variable, because a single node gets no --peer-addr flag that would override it.
      env: { ...process.env, [environmentName('peer-addr')]: '', [BLOCKED_PORTS]: JSON.stringify(blockedPorts) },
      stdio: ['ignore', log, log, 'ipc'],
      detached: true,
      windowsHide: true,
    });
    closeSync(log);
    resumeIfOrphaned(this.child);
    this.exited = new Promise((resolve) => {
      const end = (exit: string): void => {
        this.exit ??= exit;
        resolve();
      };
      this.child.on('error', (error) => end(`with ${error.message}`));
      this.child.once('exit', (code, signal) => {
        this.hasFailed = code !== 0 && signal !== 'SIGKILL';
        end(signal === null ? `with exit code ${code}` : `by ${signal}`);
      });
    });
  }

  get pid(): number | undefined {
    return this.child.pid;
  }

  block(ports: readonly number[]): void {
    // Sending fails only if the node has exited.
    this.child.send(ports, () => undefined);
  }

  /** Shuts the node down, and kills it if that takes too long. */
  async stop(): Promise<void> {
    if (!this.isEnding) requestShutdown(this.child);
    this.isEnding = true;
    const timer = setTimeout(() => this.kill(), STOP_TIMEOUT_MS);
    await this.exited;
    clearTimeout(timer);
  }

  kill(): void {
    this.isEnding = true;
    this.child.kill('SIGKILL');
  }

  /** Whether the node has warned that it serves secured data without a cluster key. */
  get runsUnsecured(): boolean {
    return this.readLog().includes('"unsecured":true');
  }

  private readLog(): string {
    return existsSync(this.logPath) ? readFileSync(this.logPath).toString('utf8', this.logStart).trim() : '';
  }

  lastLogLines(): string {
    const lines = (this.readLog() || '(nothing)').split('\n').slice(-SHOWN_LINES);
    return escapeControls([`Its last log lines (${this.logPath}):`, ...lines].join('\n  '));
  }
}

/** A paused node cannot notice that this process was killed, so a helper shell resumes it when its stdin closes. */
function resumeIfOrphaned(node: ChildProcess): void {
  if (node.pid === undefined || isWindows()) return;
  const script = `read line; kill -CONT ${node.pid}`;
  const shell = spawn('/bin/sh', ['-c', script], { stdio: ['pipe', 'ignore', 'ignore'], detached: true });
  // A minimal container image has no shell.
  shell.on('error', () => undefined);
  node.once('exit', () => shell.kill('SIGKILL'));
}

/** Appends to the previous run's log, unless that is large enough to rotate. */
function openLog(path: string): number {
  mkdirSync(dirname(path), { recursive: true });
  if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) > LOG_BYTES_MAX) renameSync(path, `${path}.old`);
  return openSync(path, 'a', 0o600);
}
