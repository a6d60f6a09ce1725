import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';

const READY_TIMEOUT_MS = 120_000;
const TICK_US = 10_000;

interface NodeOptions {
  readonly args: readonly string[];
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

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.child.kill(signal)) await once(this.child, 'exit');
  }

  /** Starts a stopped node, and waits until it is ready. */
  restart(): Promise<void> {
    this.child = this.spawn();
    return this.ready();
  }

  async ready(): Promise<void> {
    const { httpPort: port, ca, logFile } = this.options;
    const signal = AbortSignal.timeout(READY_TIMEOUT_MS);
    while (!signal.aborted && this.child.exitCode === null && this.child.signalCode === null) {
      const request = (ca === undefined ? http : https).get({ host: '127.0.0.1', port, path: '/readyz', ca, signal });
      const [response] = await once(request, 'response').catch(() => []);
      if (response?.resume().statusCode === 200) return;
      await sleep(50);
    }
    throw new Error(`a node did not become ready; its log ends with:\n${readFileSync(logFile, 'utf8').slice(-2000)}`);
  }

  async metrics(): Promise<string> {
    return (await fetch(`http://127.0.0.1:${this.options.httpPort}/metrics`)).text();
  }

  /** Includes threads that have exited. */
  cpuTimeUs(): number {
    const stat = readFileSync(`/proc/${this.child.pid}/stat`, 'utf8');
    const [user, system] = stat
      .slice(stat.lastIndexOf(')') + 2)
      .split(' ')
      .slice(11, 13);
    return (Number(user) + Number(system)) * TICK_US;
  }

  residentMiB(): number {
    return this.statusMiB(/VmRSS:\s*(\d+)/);
  }

  peakMiB(): number {
    return this.statusMiB(/VmHWM:\s*(\d+)/);
  }

  openFiles(): number {
    return readdirSync(`/proc/${this.child.pid}/fd`).length;
  }

  private statusMiB(field: RegExp): number {
    return Math.round(Number(field.exec(readFileSync(`/proc/${this.child.pid}/status`, 'utf8'))?.[1]) / 1024);
  }

  private spawn(): ChildProcess {
    const log = openSync(this.options.logFile, 'a');
    const child = spawn(process.execPath, this.options.args, { stdio: ['ignore', log, log] });
    closeSync(log);
    return child;
  }
}
