import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { FlotillaError } from '../../../src/base/index.js';
import { RpcClient } from '../../../src/rpc/index.js';
import { proto } from '../../../src/wire/index.js';
import { readRequest } from '../fakes/read-request.js';
import type { Dialling } from '../faults/network.js';
import { IS_SOAK } from '../scale.js';
import { type Exit, NO_EXTRA_CERTIFICATES, plainEnvironment, QUICK_COMMAND } from './command-process.js';
import { channelWith, getOverTls, type TestKey } from './secure-cluster.js';

const CALL_TIMEOUT_MS = 30_000;
const ANSWER_TIMEOUT_MS = 5_000;
const SHOWN_LOG_LINES = 25;
const LOOP_MONITOR = fileURLToPath(new URL('./loop-monitor.cjs', import.meta.url));

/**
 * A server has V8 optimise code early, which takes 40 % of the CPU time of a node that lives for a few seconds. Soak
 * runs and the fault scripts keep the production setting.
 */
const OPTIMISE_LATE =
  process.versions.node.startsWith('20.') && 'NODE_TEST_CONTEXT' in process.env && !IS_SOAK
    ? ['--interrupt-budget=1000000']
    : [];

/** A turn of a node's event loop that took long: processor time of its main thread. */
interface LongTurn {
  readonly heldMs: number;
  /** What the garbage collector took besides. */
  readonly collectorMs: number;
}

export interface ClusterNodeOptions {
  readonly actor: number;
  readonly port: number;
  readonly dataDir: string;
  readonly peers: readonly string[];
  /** Further arguments. */
  readonly args: readonly string[];
  readonly logPath: string;
  /** How it dials the others, where that is not directly. */
  readonly dialling?: Dialling | undefined;
  /** The cluster's; none: no security. */
  readonly keys?: readonly TestKey[];
}

/** An event as a node gives it out, in a form that compares. */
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

/** One node as a process of its own. It does not outlive this one: its IPC channel closes. */
export class ClusterNode {
  readonly actor: number;
  /** What the next start is told: a test may change these. */
  port: number;
  peers: readonly string[];
  keys: readonly TestKey[];
  /** The Node.js binary. */
  runtime = process.execPath;
  /** Arguments of node before the options of the server. */
  program: readonly string[] = [QUICK_COMMAND];
  environment: Readonly<Record<string, string>> = {};
  /** The `ulimit -n` of the next start. Default: inherited. */
  openFiles: number | undefined;
  /** How the last process ended; undefined while one runs. */
  exit: Exit | undefined = { code: null, signal: null };
  readonly logPath: string;
  private readonly options: ClusterNodeOptions;
  private child: ChildProcess | undefined;
  private ended: Promise<Exit> = Promise.resolve({ code: null, signal: null });
  /** A start compiles and loads what there is: its turns are long, and nobody is served yet. */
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

  /** The command line, as the readme writes it. */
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
    assert.ok(!this.running, `node ${this.actor} runs already`);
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

  /** Stops the process where it is: it keeps its connections, and says nothing. */
  pause(): void {
    this.child?.kill('SIGSTOP');
  }

  resume(): void {
    this.child?.kill('SIGCONT');
  }

  /** Sends a signal and waits until the process is gone. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<Exit> {
    this.child?.kill(signal);
    return await this.ended;
  }

  /** Waits until the process has ended by itself. */
  async end(): Promise<Exit> {
    return await this.ended;
  }

  /** What an HTTP path answers; undefined where nobody does. */
  async http(path: string): Promise<{ readonly status: number; readonly text: string } | undefined> {
    try {
      const server = `127.0.0.1:${this.port + 1000}`;
      if (this.keys.length > 0)
        return await getOverTls(
          `https://${server}${path}`,
          this.keys.map(({ ca }) => ca),
        );
      const response = await fetch(`http://${server}${path}`, {
        signal: AbortSignal.timeout(ANSWER_TIMEOUT_MS),
      });
      return { status: response.status, text: await response.text() };
    } catch {
      return undefined;
    }
  }

  /** The Raft groups on its disk. */
  storedGroups(): string[] {
    const folder = join(this.options.dataDir, `node-${this.actor}`, 'groups');
    return readdirSync(folder)
      .filter((name) => !/\.(tombstone|held)$/.test(name) && !name.includes('journal'))
      .sort((a, b) => Number(a) - Number(b));
  }

  /** What its process holds of the machine's memory, or held at most; where there is no /proc this fails. */
  residentBytes(which: 'now' | 'peak' = 'now'): number {
    const label = which === 'now' ? 'VmRSS' : 'VmHWM';
    const status = readFileSync(`/proc/${this.pid}/status`, 'utf8');
    return Number(new RegExp(`^${label}:\\s+(\\d+) kB`, 'm').exec(status)?.[1]) * 1024;
  }

  /** The longest turn of its event loop since this was asked last, or since it was ready. */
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

  /** The node's own row; undefined where it does not answer. */
  async status(): Promise<proto.NodeStatus | undefined> {
    try {
      return (await this.getStatus(true)).nodes[0];
    } catch (error) {
      assert.ok(error instanceof FlotillaError);
      return undefined;
    }
  }

  /** The whole cluster, as this node sees it. */
  async clusterStatus(): Promise<proto.GetStatusResponse> {
    return await this.getStatus(false);
  }

  private async getStatus(localOnly: boolean): Promise<proto.GetStatusResponse> {
    const client = new RpcClient(proto.ClusterServiceDefinition, this.address, { security: channelWith(this.keys) });
    try {
      return await client.unary('getStatus', { localOnly }, { timeoutMs: ANSWER_TIMEOUT_MS });
    } finally {
      client.close();
    }
  }

  /** A connection of its own; whoever makes it closes it. */
  connect(): EventClient {
    return new RpcClient(proto.EventServiceDefinition, this.address, { security: channelWith(this.keys) });
  }

  /** All that this very node holds to be committed; or, confirmed, all that is. */
  async dump(consistency: proto.Consistency = proto.Consistency.LOCAL): Promise<DumpedEvent[]> {
    const client = this.connect();
    try {
      return await readThrough(client, { consistency });
    } finally {
      client.close();
    }
  }

  /** The end of its log, for whoever looks into a failure. */
  lastLogLines(): string {
    const lines = readFileSync(this.logPath, 'utf8').trimEnd().split('\n');
    const state = this.running ? 'running' : `ended: ${JSON.stringify(this.exit)}`;
    return `node ${this.actor}, ${state}\n${lines.slice(-SHOWN_LOG_LINES).join('\n')}`;
  }
}

/** One read to its end. */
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
    { stream: '', events: [...events], packed: undefined, producer: undefined, conditions: [] },
    { timeoutMs },
  );
  assert.ok(receipt !== undefined);
  return receipt;
}
