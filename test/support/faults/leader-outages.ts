import { createRequire } from 'node:module';
import { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { LongestGaps } from '../clients/longest-gaps.ts';
import type { Cluster } from '../processes/cluster.ts';
import type { ClusterNode } from '../processes/cluster-node.ts';
import { until } from '../until.ts';
import { LinkProxy } from './link-proxy.ts';

interface OutageTarget {
  readonly cluster: Cluster;
  readonly leader: ClusterNode;
  /** The proxy between this process's clients and the leader. */
  readonly clients: LinkProxy;
}

/** A fault that makes the leader unavailable, and the action that ends it. */
export interface LeaderOutage {
  readonly begin: (place: OutageTarget) => unknown;
  readonly end: (place: OutageTarget) => unknown;
  /** Whether the outage cuts links, which requires a cluster with proxies. */
  readonly isCut?: true;
}

const heal: LeaderOutage['end'] = ({ cluster, clients }) => {
  cluster.network.heal();
  clients.heal();
};

export const LEADER_OUTAGES: Readonly<Record<string, LeaderOutage>> = {
  'is killed': {
    begin: ({ leader }) => leader.kill(),
    end: ({ leader }) => leader.start(),
  },
  'is paused': {
    begin: ({ leader }) => leader.pause(),
    end: ({ leader }) => leader.resume(),
  },
  'cannot send': {
    isCut: true,
    begin: ({ cluster, leader, clients }) => {
      cluster.network.silence(leader.actor);
      clients.cut('back');
    },
    end: heal,
  },
  'cannot receive': {
    isCut: true,
    begin: ({ cluster, leader, clients }) => {
      cluster.network.deafen(leader.actor);
      clients.cut('there');
    },
    end: heal,
  },
  'cannot send to peers': {
    isCut: true,
    begin: ({ cluster, leader }) => cluster.network.silence(leader.actor),
    end: heal,
  },
  'cannot receive from peers': {
    isCut: true,
    begin: ({ cluster, leader }) => cluster.network.deafen(leader.actor),
    end: heal,
  },
};

interface MeasureOptions {
  /** The name of an existing stream. Default: `default`. */
  readonly stream?: string | undefined;
  /** If absent, the outage lasts until every kind of call of every client has succeeded during it. */
  readonly lastsMs?: number;
  readonly afterwardsMs?: number;
}

/** Gaps in milliseconds, by client and then by kind of call. */
export type Gaps = Readonly<Record<string, Readonly<Record<string, number>>>>;

/**
 * Measures the longest time that clients went without a successful call, during a leader outage of `lastsMs` and for
 * `afterwardsMs` after it. One client follows the leader. The others stay with their first node while it responds.
 */
export async function gapsDuring(cluster: Cluster, outage: LeaderOutage, measuring: MeasureOptions): Promise<Gaps> {
  const proxies = new Map<ClusterNode, LinkProxy>();
  for (const node of cluster.nodes) proxies.set(node, await LinkProxy.to(node.port));
  const { connect } = Socket.prototype;
  if (outage.isCut === true) dialThrough(proxies);
  try {
    return await measured(cluster, proxies, outage, measuring);
  } finally {
    // Later connections must not be redirected to the closed proxies.
    Socket.prototype.connect = connect;
    // A listening proxy would keep the process of a failed test alive.
    for (const proxy of proxies.values()) await proxy.close();
  }
}

async function measured(
  cluster: Cluster,
  proxies: ReadonlyMap<ClusterNode, LinkProxy>,
  { begin, end }: LeaderOutage,
  { stream, lastsMs, afterwardsMs = 0 }: MeasureOptions,
): Promise<Gaps> {
  const { leader, holders } = await replicasOf(cluster, stream);
  const others = cluster.nodes.filter((node) => node !== leader);
  const follower = others.find((node) => holders.includes(node)) ?? leader;
  const outsider = others.find((node) => !holders.includes(node));
  const clients = proxies.get(leader);
  if (clients === undefined) throw new Error('each node has a proxy');
  const place = { cluster, leader, clients };
  const stayingAt = (name: string, nodes: readonly ClusterNode[]): LongestGaps =>
    new LongestGaps(name, () =>
      cluster.client({ stream, hosts: nodes.map(({ address }) => address), followLeader: false }),
    );
  const all = {
    'at any node': new LongestGaps('any', () => cluster.client({ stream })),
    'at a follower': stayingAt('follower', [follower]),
    'at the leader': stayingAt('leader', [leader, ...others]),
    ...(outsider && { 'at a node without a replica': stayingAt('outsider', [outsider]) }),
  };
  const each = Object.values(all);
  await Promise.all(each.map((gaps) => gaps.start()));
  await Promise.all(each.map((gaps) => gaps.waitForProgress()));
  for (const gaps of each) gaps.begin();
  await begin(place);
  if (lastsMs !== undefined) await sleep(lastsMs);
  // Wait twice, because the first round may be served from the old leader's data or before its successor is elected.
  else for (let round = 0; round < 2; round++) await Promise.all(each.map((gaps) => gaps.waitForProgress()));
  const longest = (): Gaps => Object.fromEntries(Object.entries(all).map(([name, gaps]) => [name, gaps.longest]));
  let found = longest();
  await end(place);
  if (afterwardsMs > 0) {
    await sleep(afterwardsMs);
    found = longest();
  }
  await Promise.all(each.map((gaps) => gaps.waitForProgress()));
  await Promise.all(each.map((gaps) => gaps.stop()));
  return found;
}

async function replicasOf(
  cluster: Cluster,
  stream: string | undefined,
): Promise<{ readonly leader: ClusterNode; readonly holders: readonly ClusterNode[] }> {
  if (stream === undefined) return { leader: await cluster.leader(), holders: cluster.nodes };
  const client = cluster.client({ stream });
  return await until('the stream has a leader', async () => {
    const { replicas } = await client.stream();
    const leading = replicas.find(({ leader }) => leader);
    const holders = replicas.map(({ actorId }) => cluster.node(actorId));
    return leading && { leader: cluster.node(leading.actorId), holders };
  });
}

/** Routes this process's future connections to the nodes through the proxies. */
function dialThrough(proxies: ReadonlyMap<ClusterNode, LinkProxy>): void {
  const ports = [...proxies].map(([node, proxy]) => [node.port, proxy.port]);
  process.env['DIAL_THROUGH'] = JSON.stringify(Object.fromEntries(ports));
  const require = createRequire(import.meta.url);
  const path = require.resolve('./dial-through.cjs');
  // Reload the module, because each cluster has different ports.
  Reflect.deleteProperty(require.cache, path);
  require(path);
}
