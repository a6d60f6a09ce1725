import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { cpuTimeUs } from './cpu-time.ts';

const READY_TIMEOUT_MS = 120_000;

interface NodeOptions {
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly logFile: string;
  readonly httpPort: number;
  /** The CA certificate of a secure cluster. */
  readonly ca: string | undefined;
}

/** A running node. Its resource figures come from /proc, so they need Linux. */
export class NodeProcess {
  private readonly options: NodeOptions;
  private child: ChildProcess;

  constructor(options: NodeOptions) {
    this.options = options;
    this.child = this.spawn();
  }

  get pid(): number {
    return Number(this.child.pid);
  }

  get url(): string {
    return `http://127.0.0.1:${this.options.httpPort}`;
  }

  get isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.child.kill(signal)) await once(this.child, 'exit');
  }

  /** Starts a stopped node, and waits until it is ready. */
  restart(signal?: AbortSignal): Promise<void> {
    this.child = this.spawn();
    return this.ready(signal);
  }

  async ready(signal = AbortSignal.timeout(READY_TIMEOUT_MS)): Promise<void> {
    const { httpPort: port, ca, logFile } = this.options;
    while (!signal.aborted && this.isRunning) {
      const request = (ca === undefined ? http : https).get({ host: '127.0.0.1', port, path: '/readyz', ca, signal });
      const [response] = await once(request, 'response').catch(() => []);
      if (response?.resume().statusCode === 200) return;
      await sleep(50);
    }
    throw new Error(`a node did not become ready; its log ends with:\n${readFileSync(logFile, 'utf8').slice(-2000)}`);
  }

  async get(path: string): Promise<string> {
    const response = await fetch(this.url + path);
    if (!response.ok) throw new Error(`GET ${path} returned ${response.status}: ${await response.text()}`);
    return await response.text();
  }

  metrics(): Promise<string> {
    return this.get('/metrics');
  }

  cpuTimeUs(): number {
    return cpuTimeUs(this.pid);
  }

  residentMiB(): number {
    return this.statusMiB(/VmRSS:\s*(\d+)/);
  }

  peakMiB(): number {
    return this.statusMiB(/VmHWM:\s*(\d+)/);
  }

  /** The bytes that the process has sent to a block device, in whole pages. Always 0 on tmpfs. */
  writtenBytes(): number {
    return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${this.child.pid}/io`, 'utf8'))?.[1]);
  }

  /** The bytes that read calls have returned, also from the page cache and sockets. Mapped files do not count. */
  readBytes(): number {
    return Number(/^rchar: (\d+)/m.exec(readFileSync(`/proc/${this.child.pid}/io`, 'utf8'))?.[1]);
  }

  openFiles(): number {
    return readdirSync(`/proc/${this.child.pid}/fd`).length;
  }

  private statusMiB(field: RegExp): number {
    return Math.round(Number(field.exec(readFileSync(`/proc/${this.child.pid}/status`, 'utf8'))?.[1]) / 1024);
  }

  private spawn(): ChildProcess {
    const log = openSync(this.options.logFile, 'a');
    const child = spawn(process.execPath, this.options.args, { env: this.options.env, stdio: ['ignore', log, log] });
    closeSync(log);
    return child;
  }
}
