/** Runs three nodes and their bucket in a directory that can outlive the benchmark. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { present } from '../../../src/base/index.ts';
import type * as Client from '../../../src/client/index.ts';
import { type S3Server, startS3 } from '../../../test/support/s3-servers.ts';
import { builtClient } from '../../harness/built-client.ts';
import { requireFree } from '../../harness/cluster.ts';
import { NodeProcess } from '../../harness/node-process.ts';
import { Meter } from './meter.ts';

export const ACTORS = [1, 2, 3];
const HTTP_OFFSET = 1000;
const S3_OFFSET = 10;
const POLL_MS = 200;
const STALL_PROBE = fileURLToPath(new URL('./stall-probe.cjs', import.meta.url));

/** What a later run needs to start the nodes as they were. */
export interface DeploymentState {
  readonly commands: number;
  readonly segmentBytes: number;
  /** The data directory of the single node that the cluster was made from. */
  readonly store?: string;
  /** The checkouts of the nodes that have not been upgraded, by actor id. */
  readonly releases: Readonly<Record<number, string | undefined>>;
  /** The prefix of the continuous backup in the bucket. */
  readonly backup?: string | undefined;
  /** Whether an earlier backup was turned off, which a node must be told. */
  readonly hadBackup?: boolean;
}

export interface DeploymentOptions {
  readonly directory: string;
  readonly checkout: string;
  readonly port: number;
}

export const statePathOf = (directory: string): string => join(directory, 'deployment.json');

export class Deployment implements AsyncDisposable {
  readonly options: DeploymentOptions;
  readonly meter = new Meter();
  state: DeploymentState;
  /** Ends every wait. */
  signal = new AbortController().signal;
  private readonly nodes = new Map<number, NodeProcess>();
  private readonly exiting = new AbortController();
  private s3: S3Server | undefined;
  private readonly kill = (): void => {
    this.exiting.abort();
    for (const node of this.nodes.values()) node.signal('SIGKILL');
  };

  constructor(options: DeploymentOptions, state: DeploymentState) {
    this.options = options;
    this.state = state;
    // The nodes must be gone before another listener deletes their directory.
    process.prependOnceListener('exit', this.kill);
  }

  get hosts(): string[] {
    return ACTORS.map((actor) => this.hostOf(actor));
  }

  get running(): number[] {
    return ACTORS.filter((actor) => this.nodes.get(actor)?.isRunning);
  }

  /** The checkout of the nodes that have not been upgraded, if any. */
  get oldRelease(): string | undefined {
    return Object.values(this.state.releases).find(Boolean);
  }

  hostOf(actor: number): string {
    return `127.0.0.1:${this.options.port + actor - 1}`;
  }

  path(...names: string[]): string {
    return join(this.options.directory, ...names);
  }

  /** A path in a node's replica of the shop's stream. */
  replicaPath(actor: number, ...names: string[]): string {
    return this.path('data', `node-${actor}`, 'groups/1', ...names);
  }

  update(changes: Partial<DeploymentState>): void {
    this.state = { ...this.state, ...changes };
    writeFileSync(statePathOf(this.options.directory), JSON.stringify(this.state));
  }

  /** Applications are upgraded after the nodes, so the client is that of the oldest release. */
  async connect(options: Client.ClientOptions = {}): Promise<Client.FlotillaClient> {
    const checkout = this.oldRelease ?? this.options.checkout;
    return new (builtClient(checkout).FlotillaClient)({ hosts: this.hosts, ...options });
  }

  /** Starts those of the nodes that are not running. */
  async launch(actors: readonly number[]): Promise<void> {
    const { releases, segmentBytes, backup, hadBackup } = this.state;
    const shared = ['-d', this.path('data'), '--segment-bytes', String(segmentBytes)];
    if (backup !== undefined) shared.push('--backup-url', ...(await this.backupArguments()));
    else if (hadBackup) shared.push('--backup-url', 'none');
    for (const actor of actors.filter((each) => !this.running.includes(each))) {
      const port = this.options.port + actor - 1;
      await Promise.all([port, port + HTTP_OFFSET].map(requireFree));
      this.signal.throwIfAborted();
      const program = join(releases[actor] ?? this.options.checkout, 'cli/flotilla.cjs');
      const peers = this.hosts.toSpliced(actor - 1, 1).flatMap((host) => ['--peer-addr', host]);
      const node = new NodeProcess({
        args: ['--require', STALL_PROBE, program, ...shared, '-p', String(port), '-A', String(actor), ...peers],
        env: { ...process.env, ...this.s3?.env, STALL_FILE: this.path('stalls.log') },
        logFile: this.path(`node-${actor}.log`),
        httpPort: port + HTTP_OFFSET,
        ca: undefined,
      });
      this.nodes.set(actor, node);
      this.meter.watch(`node${actor}`, node.pid);
      this.note(`started node ${actor} as process ${node.pid}`);
    }
  }

  async start(actors: readonly number[]): Promise<void> {
    await this.launch(actors);
    await Promise.all(actors.map((actor) => this.node(actor).ready(this.signal)));
    this.note(`ready: ${actors}`);
  }

  async stop(actors: readonly number[], signal: NodeJS.Signals): Promise<void> {
    this.note(`${signal}: ${actors}`);
    await Promise.all(actors.map((actor) => this.nodes.get(actor)?.stop(signal)));
    for (const actor of actors) this.nodes.delete(actor);
  }

  /** Returns a metric of the node or of the shop's stream, or NaN if it is unavailable. */
  async metric(actor: number, name: string): Promise<number> {
    const text = await this.node(actor)
      .metrics()
      .catch(() => '');
    return Number(new RegExp(`^flotilla_${name}(?:\\{stream="default"\\})? (\\S+)`, 'm').exec(text)?.[1]);
  }

  /** Rejects if a node exits meanwhile. */
  async until(what: string, isTrue: () => Promise<boolean> | boolean): Promise<void> {
    const { signal } = this;
    this.note(`waiting until ${what}`);
    for (; ; await sleep(POLL_MS, undefined, { signal })) {
      for (const [actor, node] of this.nodes) if (!node.isRunning) throw new Error(`node ${actor} has exited`);
      if (await isTrue()) return;
    }
  }

  /** Runs the measured checkout's CLI, and returns its output. */
  async cli(...args: string[]): Promise<string> {
    this.note(`flotilla ${args.join(' ')}`);
    const child = spawn(process.execPath, [join(this.options.checkout, 'cli/flotilla.cjs'), ...args], {
      env: { ...process.env, ...this.s3?.env },
      signal: AbortSignal.any([this.signal, this.exiting.signal]),
      killSignal: 'SIGKILL',
    });
    this.meter.watch('cli', Number(child.pid));
    let output = '';
    let errors = '';
    child.stdout.on('data', (text) => (output += text));
    child.stderr.on('data', (text) => (errors += text));
    const ended = once(child, 'close');
    const hasEnded = this.until('it ends', () => child.exitCode !== null || child.signalCode !== null);
    await Promise.race([ended, hasEnded]);
    const [code] = await ended;
    if (errors !== '') this.note(errors.trim());
    if (code !== 0) throw new Error(`flotilla ${args.join(' ')} exited with code ${code}: ${output}${errors}`);
    return output;
  }

  /** Returns the backup's URL and the option for its key. Starts the S3 server if necessary. */
  async backupArguments(): Promise<string[]> {
    const place = { folder: this.path('s3'), port: this.options.port + S3_OFFSET };
    if (this.s3 === undefined) await requireFree(place.port);
    this.s3 ??= await startS3('rclone', place);
    const key = this.path('backup.key');
    if (!existsSync(key)) writeFileSync(key, await this.cli('keygen', '--backup'), { mode: 0o600 });
    return [`${this.s3.url}/${this.state.backup}`, '--backup-key', key];
  }

  /** Stalls under 25 ms count as 0. */
  longestStallMs(since: Date): number {
    const lines = readFileSync(this.path('stalls.log'), { encoding: 'utf8', flag: 'a+' }).split('\n');
    const recent = lines.filter((line) => line >= since.toISOString());
    return recent.reduce((longest, line) => Math.max(longest, Number(line.split(' ')[1])), 0);
  }

  note(text: string): void {
    appendFileSync(this.path('operator.log'), `${new Date().toISOString()} ${text}\n`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop(ACTORS, 'SIGKILL');
    await this.s3?.stop();
    process.off('exit', this.kill);
  }

  private node(actor: number): NodeProcess {
    return present(this.nodes.get(actor), `node ${actor} was started`);
  }
}
