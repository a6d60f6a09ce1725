import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { cpuTimeWithChildrenUs } from '../harness/cpu-time.ts';
import { times } from '../harness/load.ts';

const REPLICAS = 2;
const READY_TIMEOUT_MS = 60_000;

/** Each server syncs its append-only file before it replies. BullMQ's manual requires `noeviction`. */
const SETTINGS = {
  bind: '127.0.0.1',
  appendonly: 'yes',
  appendfsync: 'always',
  save: '',
  'maxmemory-policy': 'noeviction',
  'repl-diskless-sync-delay': '0',
};

/** A primary and two replicas on consecutive ports, in a temporary directory. */
export class RedisCluster implements AsyncDisposable {
  private readonly bin: string;
  private readonly port: number;
  private readonly directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-redis-'));
  private readonly servers: readonly ChildProcess[];
  private readonly remove = (): void => {
    for (const server of this.servers) server.kill('SIGKILL');
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  };

  constructor(bin: string, port: number) {
    this.bin = bin;
    this.port = port;
    this.servers = times(1 + REPLICAS, (at) => {
      const own = { port: String(port + at), dir: mkdtempSync(join(this.directory, 'data-')), logfile: this.logFile };
      const args = Object.entries({ ...SETTINGS, ...own }).flatMap(([name, value]) => [`--${name}`, value]);
      if (at > 0) args.push('--replicaof', SETTINGS.bind, String(port));
      return spawn(join(bin, 'redis-server'), args, { stdio: ['ignore', 'ignore', 'inherit'] });
    });
    process.once('exit', this.remove);
  }

  get version(): string {
    return `Redis ${/v=(\S+)/.exec(String(execFileSync(join(this.bin, 'redis-server'), ['--version'])))?.[1]}`;
  }

  private get logFile(): string {
    return join(this.directory, 'redis.log');
  }

  /** Waits until a write is on all three disks, so that both replicas take part in every measurement. */
  async ready(): Promise<void> {
    const timeout = AbortSignal.timeout(READY_TIMEOUT_MS);
    const input = `SET ready 1\nWAITAOF 1 ${REPLICAS} 1000\n`;
    for (;;) {
      const { stdout } = spawnSync(join(this.bin, 'redis-cli'), ['-p', String(this.port)], { input, encoding: 'utf8' });
      if (stdout === `OK\n1\n${REPLICAS}\n`) return;
      if (stdout.includes('unknown command')) throw new Error(`${this.version} has no WAITAOF; use 7.2 or later`);
      if (timeout.aborted) throw new Error(`Redis did not become ready:\n${readFileSync(this.logFile, 'utf8')}`);
      await sleep(100);
    }
  }

  cpuTimeUs(): number {
    return cpuTimeWithChildrenUs(this.servers.map(({ pid }) => Number(pid)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.servers) if (server.kill('SIGKILL')) await once(server, 'exit');
    process.off('exit', this.remove);
    this.remove();
  }
}
