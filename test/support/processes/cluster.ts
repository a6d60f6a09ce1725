import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { type ClientOptions, FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { Network, type ProxyLaunchOptions } from '../faults/network.ts';
import { firstActorOf, type IdOptions } from '../ids.ts';
import { scaled } from '../scale.ts';
import { until } from '../until.ts';
import { ClusterNode, type DumpedEvent } from './cluster-node.ts';
import { type CommandOptions, type CommandResult, flotilla, killCommands } from './command-process.ts';
import { EmbeddedNode, loadServer } from './embedded-node.ts';
import { freePorts } from './free-ports.ts';
import { callCli } from './in-process-cli.ts';
import { TestKey } from './secure-cluster.ts';

export interface ClusterOptions extends IdOptions {
  /** The number of nodes. Default: 3. */
  readonly nodes?: number;
  /** Additional command-line arguments for every node. */
  readonly args?: readonly string[];
  /** Formats the peer address that node index `from` uses for node index `to`. Default: 127.0.0.1:PORT. */
  readonly spell?: (port: number, from: number, to: number) => string;
  /** Whether nodes connect to each other through proxies. See {@link Cluster.network}. */
  readonly proxies?: boolean;
  /** Starts proxies that the caller controls, and returns the launch options of the node on each port. */
  readonly startProxies?: (ports: readonly number[]) => Promise<readonly ProxyLaunchOptions[]>;
  /** Whether the nodes use a cluster key. See {@link Cluster.key}. */
  readonly isSecure?: boolean;
  /** Whether the nodes run in the test's own process, which costs far less CPU time. See {@link EmbeddedNode}. */
  readonly isEmbedded?: boolean;
  /** The actor id of the first node. Default: 1 for processes. Embedded nodes have varied ids unless `pristine`. */
  readonly firstActor?: number;
}

/** A cluster of real nodes on loopback that share one temporary data directory. */
export class Cluster {
  private static readonly open = new Set<Cluster>();
  readonly nodes: readonly ClusterNode[];
  readonly dataDir: string;
  private readonly folder: string;
  private readonly clients: FlotillaClient[] = [];
  private readonly proxies: Network | undefined;

  private constructor(folder: string, nodes: readonly ClusterNode[], proxies: Network | undefined) {
    this.folder = folder;
    this.proxies = proxies;
    this.dataDir = join(folder, 'data');
    this.nodes = nodes;
    Cluster.open.add(this);
  }

  /** Allocates ports and directories without starting any node. */
  static async plan(options: ClusterOptions = {}): Promise<Cluster> {
    const { nodes: count = 3, args = [], spell = (port) => `127.0.0.1:${port}` } = options;
    const { firstActor = options.isEmbedded === true ? firstActorOf(options) : 1 } = options;
    // Loading must not count toward the deadline for becoming ready.
    if (options.isEmbedded === true) await loadServer();
    const folder = mkdtempSync(join(tmpdir(), 'flotilla-cluster-'));
    const ports = await freePorts(count);
    const proxies =
      options.proxies === true
        ? await Network.between(ports.map((port, from) => ({ actor: firstActor + from, port })))
        : undefined;
    const launchOptions = await options.startProxies?.(ports);
    const keys = options.isSecure === true ? [new TestKey(folder, 'cluster.key')] : [];
    const nodes = ports.map((port, from) => {
      const peers = ports.flatMap((other, to) => (to === from ? [] : [spell(other, from, to)]));
      return new (options.isEmbedded === true ? EmbeddedNode : ClusterNode)({
        actor: firstActor + from,
        port,
        dataDir: join(folder, 'data'),
        peers,
        args,
        logPath: join(folder, `node-${firstActor + from}.log`),
        dialling: launchOptions?.[from] ?? proxies?.dialling(firstActor + from),
        keys,
      });
    });
    return new Cluster(folder, nodes, proxies);
  }

  /** Returns the node with this actor id, or with this number from 1. */
  node(actor: number): ClusterNode {
    const node = this.nodes.find((each) => each.actor === actor) ?? this.nodes[actor - 1];
    assert.ok(node !== undefined, `there is no node ${actor}`);
    return node;
  }

  /** The proxies between the nodes. Requires the `proxies` option. */
  get network(): Network {
    assert.ok(this.proxies !== undefined, 'the cluster has no proxies');
    return this.proxies;
  }

  /** The cluster key. Requires the `isSecure` option. */
  get key(): TestKey {
    const [key] = this.nodes[0]?.keys ?? [];
    assert.ok(key !== undefined, 'the cluster has no key');
    return key;
  }

  /** Generates another key, which nodes can be given for their next start. */
  newKey(name: string): TestKey {
    return new TestKey(this.folder, name);
  }

  get running(): ClusterNode[] {
    return this.nodes.filter(({ running }) => running);
  }

  /** Starts all stopped nodes and waits until every node is ready. */
  async start(): Promise<void> {
    for (const node of this.nodes) if (!node.running) node.start();
    await this.ready();
  }

  /** Waits until the given nodes, by default all running ones, are serving and know a leader. */
  async ready(nodes: readonly ClusterNode[] = this.running): Promise<void> {
    await Promise.all(
      nodes.map((node) =>
        until(
          `node ${node.actor} is ready`,
          async () => {
            assert.ok(node.running, `node ${node.actor} ended: ${JSON.stringify(node.exit)}\n${node.lastLogLines()}`);
            return (await node.readiness())?.status === 200;
          },
          { state: () => this.logs() },
        ),
      ),
    );
  }

  /** Waits for a leader in the highest term that any running node has seen, and returns it. */
  async leader(): Promise<ClusterNode> {
    return await until('a leader is agreed on', async () => {
      const rows = await Promise.all(this.running.map(async (node) => ({ node, status: await node.status() })));
      const newest = Math.max(...rows.map(({ status }) => Number(status?.term ?? 0)));
      return rows.find(({ status }) => status?.role === proto.NodeRole.LEADER && Number(status.term) === newest)?.node;
    });
  }

  async followers(): Promise<ClusterNode[]> {
    const leader = await this.leader();
    return this.running.filter((node) => node !== leader);
  }

  /** Waits until all running nodes have committed the same log, asserts that their events match, and returns them. */
  async equalDumps(): Promise<DumpedEvent[]> {
    await until('all nodes have caught up', async () => {
      const rows = await Promise.all(this.running.map((node) => node.status()));
      const lasts = new Set(rows.flatMap((row) => [row?.commitIndex, row?.lastIndex]));
      return lasts.size === 1 && !lasts.has(undefined);
    });
    const [first = [], ...others] = await Promise.all(this.running.map((node) => node.dump()));
    for (const other of others) assert.deepEqual(other, first);
    return first;
  }

  /** Returns a client for all nodes. It is closed with the cluster. */
  client(options: ClientOptions = {}): FlotillaClient {
    const client = new FlotillaClient({ hosts: this.nodes.map(({ address }) => address), ...options });
    this.clients.push(client);
    return client;
  }

  /** Runs a client command against one node. If the node runs in the test's process, so does the command. */
  async command(node: ClusterNode, args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
    const line = [...args, '-p', String(node.port)];
    const { input, env, ...processOptions } = options;
    if (!(node instanceof EmbeddedNode) || Object.keys(processOptions).length > 0) return await flotilla(line, options);
    const { code, stdout, stderr } = await callCli(line, { stdin: input, env });
    return { code, signal: null, stdout, stderr };
  }

  /** Asserts that no node has blocked its event loop since it became ready or since the previous call. */
  assertNoEventLoopStalls(): void {
    for (const node of this.nodes) {
      const turnMs = node.takeLongestTurnMs();
      assert.ok(turnMs < TURN_MAX_MS, `one turn of the event loop of node ${node.actor} took ${turnMs} ms`);
    }
  }

  logs(): string {
    return this.nodes
      .filter(({ logPath }) => existsSync(logPath))
      .map((node) => node.lastLogLines())
      .join('\n\n');
  }

  /** Kills all nodes, closes clients and proxies, and deletes the data. */
  async close(): Promise<void> {
    Cluster.open.delete(this);
    // Do not kill the commands of a concurrent test.
    if (Cluster.open.size === 0) await killCommands();
    await Promise.all(this.nodes.map((node) => node.close()));
    await Promise.all(this.clients.map((client) => client.close()));
    await this.proxies?.close();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** CPU time. Outside soak runs the limit allows for slow machines, and stays below half an election timeout. */
export const TURN_MAX_MS = scaled(450, 150);

type Body = (cluster: Cluster, context: TestContext) => Promise<void>;

/** Wraps a test body and passes it a new cluster that is not started yet. Prints the node logs on failure. */
export function withCluster(options: ClusterOptions, body: Body): (context: TestContext) => Promise<void> {
  return async (context) => {
    const cluster = await Cluster.plan(options);
    try {
      await body(cluster, context);
      cluster.assertNoEventLoopStalls();
    } catch (error) {
      context.diagnostic(cluster.logs());
      throw error;
    } finally {
      await cluster.close();
    }
  };
}

/** Like {@link withCluster}, but starts the cluster and waits until it is ready. */
export function withReadyCluster(options: ClusterOptions, body: Body): (context: TestContext) => Promise<void> {
  return withCluster(options, async (cluster, context) => {
    await cluster.start();
    await body(cluster, context);
  });
}

/** Like {@link withReadyCluster}, but the nodes run in the test's own process. */
export function withEmbeddedCluster(options: ClusterOptions, body: Body): (context: TestContext) => Promise<void> {
  return withReadyCluster({ isEmbedded: true, ...options }, body);
}
