import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { FlotillaError } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { RpcClient } from '../../../src/grpc-transport/index.ts';
import { readRequest } from '../fakes/read-request.ts';
import type { ProxyLaunchOptions } from '../faults/network.ts';
import { type Exit, NO_EXTRA_CERTIFICATES, plainEnvironment, QUICK_COMMAND } from './command-process.ts';
import { channelWith, getOverTls, type TestKey } from './secure-cluster.ts';

const CALL_TIMEOUT_MS = 30_000;
const RESPONSE_TIMEOUT_MS = 5_000;
const SHOWN_LOG_LINES = 25;
const LOOP_MONITOR = fileURLToPath(new URL('./loop-monitor.cjs', import.meta.url));

/**
 * The server makes V8 optimize code early, which uses 40 % of the CPU time of a node that lives for a few seconds. Soak
 * runs and the fault scripts keep the production setting.
 */
const OPTIMISE_LATE = process.env['COMMAND_BUNDLE'] ? ['--invocation-count-for-turbofan=10000'] : [];

/** A slow event loop iteration of a node, measured in CPU time of its main thread. */
interface LongTurn {
  readonly heldMs: number;
  /** Garbage collection time, which `heldMs` excludes. */
  readonly collectorMs: number;
}

export interface ClusterNodeOptions {
  readonly actor: number;
  readonly port: number;
  readonly dataDir: string;
  readonly peers: readonly string[];
  /** Additional command-line arguments. */
  readonly args: readonly string[];
  readonly logPath: string;
  /** Set if the node connects to its peers through proxies. */
  readonly dialling?: ProxyLaunchOptions | undefined;
  /** The cluster keys. Without any, the node runs unsecured. */
  readonly keys?: readonly TestKey[];
}

/** An event read from a node, in a form that `deepEqual` can compare. */
export interface DumpedEvent {
  readonly id: string;
  readonly parentId: string;
  readonly namespace: string;
  readonly timestampMs: number;
  readonly data: string;
}

export interface Health {
  readonly status: number;
  readonly reasons: readonly string[];
}

export type EventClient = RpcClient<typeof proto.EventServiceDefinition>;

/** A node in a child process. It exits with the test process, because its IPC channel closes. */
export class ClusterNode {
  readonly actor: number;
  /** Settings for the next start. Tests may change them. */
  port: number;
  peers: readonly string[];
  keys: readonly TestKey[];
  /** The Node.js binary. */
  runtime = process.execPath;
  /** The Node.js arguments that precede the server's options. */
  program: readonly string[] = [QUICK_COMMAND];
  environment: Readonly<Record<string, string>> = {};
  /** The `ulimit -n` of the next start. Default: inherited. */
  openFiles: number | undefined;
  /** How the last process exited, or undefined while it is running. */
  exit: Exit | undefined = { code: null, signal: null };
  readonly logPath: string;
  private readonly options: ClusterNodeOptions;
  private child: ChildProcess | undefined;
  private ended: Promise<Exit> = Promise.resolve({ code: null, signal: null });
  /** Slow iterations are ignored until the node is ready, because startup compiles code and loads data. */
  private wasReady = false;
  private turns: LongTurn[] = [];

  constructor(options: ClusterNodeOptions) {
    this.options = options;
    this.actor = options.actor;
    this.port = options.port;
    this.peers = options.peers;
    this.keys = options.keys ?? [];
    this.logPath = options.logPath;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get running(): boolean {
    return this.exit === undefined;
  }

  get pid(): number {
    return this.child?.pid ?? 0;
  }

  /** The server's command-line arguments, in the form that the README uses. */
  get args(): string[] {
    const { dataDir, actor, args } = this.options;
    return [
      '-d',
      dataDir,
      '-p',
      String(this.port),
      '--actor-id',
      String(actor),
      ...this.peers.flatMap((peer) => ['--peer-addr', peer]),
      ...this.keys.flatMap(({ path }) => ['--cluster-key', path]),
      ...args,
    ];
  }

  start(): void {
    assert.ok(!this.running, `node ${this.actor} is already running`);
    const log = openSync(this.logPath, 'a');
    const { nodeArguments = [], environment = {} } = this.options.dialling ?? {};
    const limited = ['sh', '-c', `ulimit -n ${this.openFiles} && exec "$0" "$@"`, this.runtime];
    const [command = this.runtime, ...prefix] = this.openFiles === undefined ? [] : limited;
    const v8Flags = this.runtime === process.execPath ? OPTIMISE_LATE : [];
    const child = spawn(
      command,
      [...prefix, ...v8Flags, '--require', LOOP_MONITOR, ...nodeArguments, ...this.program, ...this.args],
      {
        env: plainEnvironment({ ...NO_EXTRA_CERTIFICATES, ...environment, ...this.environment }),
        stdio: ['ignore', log, log, 'ipc'],
      },
    );
    closeSync(log);
    this.child = child;
    this.exit = undefined;
    this.wasReady = false;
    child.on('message', (turn: LongTurn) => {
      if (this.wasReady) this.turns.push(turn);
    });
    this.ended = new Promise((resolve) => {
      child.once('exit', (code, signal) => {
        this.exit = { code, signal };
        resolve(this.exit);
      });
    });
  }

  /** Suspends the process with SIGSTOP. Its connections stay open but silent. */
  pause(): void {
    this.child?.kill('SIGSTOP');
  }

  resume(): void {
    this.child?.kill('SIGCONT');
  }

  /** Sends a signal and waits for the process to exit. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<Exit> {
    this.child?.kill(signal);
    return await this.ended;
  }

  /** Ends the node at the end of a test. */
  async close(): Promise<void> {
    await this.kill('SIGKILL');
  }

  /** Waits for the process to exit, without signalling it. */
  async end(): Promise<Exit> {
    return await this.ended;
  }

  /** Sends a GET request to the HTTP port. Returns undefined if there is no response. */
  async http(path: string): Promise<{ readonly status: number; readonly text: string } | undefined> {
    try {
      const server = `127.0.0.1:${this.port + 1000}`;
      if (this.keys.length > 0)
        return await getOverTls(
          `https://${server}${path}`,
          this.keys.map(({ ca }) => ca),
        );
      const response = await fetch(`http://${server}${path}`, {
        signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS),
      });
      return { status: response.status, text: await response.text() };
    } catch {
      return undefined;
    }
  }

  /** Lists the Raft groups in the node's data directory. */
  storedGroups(): string[] {
    const folder = join(this.options.dataDir, `node-${this.actor}`, 'groups');
    return readdirSync(folder)
      .filter((name) => !/\.(tombstone|held)$/.test(name) && !name.includes('journal'))
      .sort((a, b) => Number(a) - Number(b));
  }

  /** Returns the process's current or peak resident memory. Requires /proc. */
  residentBytes(which: 'now' | 'peak' = 'now'): number {
    const label = which === 'now' ? 'VmRSS' : 'VmHWM';
    const status = readFileSync(`/proc/${this.pid}/status`, 'utf8');
    return Number(new RegExp(`^${label}:\\s+(\\d+) kB`, 'm').exec(status)?.[1]) * 1024;
  }

  /** Returns the longest event loop iteration since the previous call, or since the node became ready. */
  takeLongestTurnMs(): number {
    const turns = this.turns.splice(0);
    return Math.round(Math.max(0, ...turns.map(({ heldMs }) => heldMs)));
  }

  async readiness(): Promise<Health | undefined> {
    const answer = await this.http('/readyz');
    if (answer === undefined) return undefined;
    const body: unknown = JSON.parse(answer.text);
    assert.ok(
      typeof body === 'object' && body !== null && 'reasons' in body && Array.isArray(body.reasons),
      answer.text,
    );
    if (answer.status === 200) this.wasReady = true;
    return { status: answer.status, reasons: body.reasons.map(String) };
  }

  /** Returns the node's own status, or undefined if it does not respond. */
  async status(): Promise<proto.NodeStatus | undefined> {
    try {
      return (await this.getStatus(true)).nodes[0];
    } catch (error) {
      assert.ok(error instanceof FlotillaError);
      return undefined;
    }
  }

  /** Returns the cluster status as seen by this node. */
  async clusterStatus(): Promise<proto.GetStatusResponse> {
    return await this.getStatus(false);
  }

  private async getStatus(localOnly: boolean): Promise<proto.GetStatusResponse> {
    const client = new RpcClient(proto.ClusterServiceDefinition, this.address, { security: channelWith(this.keys) });
    try {
      return await client.unary('getStatus', { localOnly }, { timeoutMs: RESPONSE_TIMEOUT_MS });
    } finally {
      client.close();
    }
  }

  /** Opens a new connection, which the caller must close. */
  connect(): EventClient {
    return new RpcClient(proto.EventServiceDefinition, this.address, { security: channelWith(this.keys) });
  }

  /** Reads the events that this node knows to be committed, or all committed events with CONFIRMED consistency. */
  async dump(consistency: proto.Consistency = proto.Consistency.LOCAL): Promise<DumpedEvent[]> {
    const client = this.connect();
    try {
      return await readThrough(client, { consistency });
    } finally {
      client.close();
    }
  }

  /** Returns the last lines of the node's log, for diagnosing a failure. */
  lastLogLines(): string {
    const lines = readFileSync(this.logPath, 'utf8').trimEnd().split('\n');
    const state = this.running ? 'running' : `ended: ${JSON.stringify(this.exit)}`;
    return `node ${this.actor}, ${state}\n${lines.slice(-SHOWN_LOG_LINES).join('\n')}`;
  }
}

/** Runs a read to completion and returns its events. */
export async function readThrough(
  client: EventClient,
  request: Partial<proto.ReadRequest> = {},
  timeoutMs = CALL_TIMEOUT_MS,
): Promise<DumpedEvent[]> {
  const events: DumpedEvent[] = [];
  for await (const { content } of client.serverStream('read', readRequest(request), { timeoutMs })) {
    if (content?.$case !== 'events') continue;
    for (const { id, parentId, namespace, timestampMs, data } of content.value.events) {
      events.push({
        id,
        parentId,
        namespace,
        timestampMs: Number(timestampMs),
        data: Buffer.from(data).toString('utf8'),
      });
    }
  }
  return events;
}

export function newEvent(event: Partial<proto.NewEvent> & { readonly namespace: string }): proto.NewEvent {
  return { ...proto.NewEvent.decode(new Uint8Array(0)), ...event };
}

/** Appends through one connection, and returns the receipt. */
export async function append(
  client: EventClient,
  events: readonly proto.NewEvent[],
  timeoutMs = CALL_TIMEOUT_MS,
): Promise<proto.Receipt> {
  const { receipt } = await client.unary(
    'append',
    {
      stream: '',
      events: [...events],
      packed: undefined,
      producer: undefined,
      idempotencyKey: '',
      contentDigest: undefined,
      job: undefined,
      conditions: [],
    },
    { timeoutMs },
  );
  assert.ok(receipt !== undefined);
  return receipt;
}
