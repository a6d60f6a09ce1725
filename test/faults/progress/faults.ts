import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { ignoreFailure, LIMITS, type Random } from '../../../src/base/index.ts';
import { until } from '../../support/until.ts';
import { pick } from '../mixed/fault-context.ts';
import type { Cluster } from './cluster.ts';
import type { DiskOperation } from './disk.ts';
import type { Host } from './host.ts';
import type { Jobs } from './loads/jobs.ts';
import type { Link } from './network-call.ts';
import { PROGRESS_MS } from './progress.ts';

export interface FaultContext {
  readonly cluster: Cluster;
  readonly jobs: Jobs;
  readonly victim: Host;
  readonly random: Random;
  /** Picks a variant of the fault, and records it in the history. */
  choose<const Choice>(...choices: Choice[]): Choice;
  /** Requires progress of all loads, or of the given ones, while the fault stays in place. */
  endure(loads?: string[]): Promise<void>;
}

const HOUR_MS = 3_600_000;

/** Each function injects a fault and demands progress under it. The caller then heals the cluster. */
export const FAULTS: Readonly<Record<string, (context: FaultContext) => Promise<void>>> = {
  'hanging-write': (context) => hang(context, context.choose<DiskOperation[]>(['sync'], ['sync', 'write', 'read'])),
  'hanging-read': (context) => hang(context, ['read']),

  async 'slow-disk'({ cluster, victim, choose, endure }) {
    if (choose('one', 'one', 'all') === 'one') victim.disk.slowMs = choose(20, 100, 400);
    else for (const { disk } of cluster.hosts) disk.slowMs = 50;
    await endure();
  },

  async 'nearly-full-disk'(context) {
    await fill(context, [context.victim], ['low', 'full']);
    await context.endure();
    // The node stays ready, so a load balancer keeps sending clients to it.
    await context.endure([`own writes on ${context.victim.address}`]);
  },

  /** No event can be appended, but acknowledgements can. */
  async 'nearly-full-disks'(context) {
    await fill(context, context.cluster.hosts, ['low']);
    await context.jobs.drained('plain');
    await context.endure(['reads']);
  },

  /** A majority may be unable to store anything. Handlers must not be repeated meanwhile. */
  async 'full-disks'(context) {
    await fill(context, context.cluster.hosts, ['low', 'full', 'full']);
    await context.endure(['reads']);
  },

  /** Writes fail, which stops the node. */
  async 'full-disk'({ victim, endure }) {
    const { node, disk } = victim;
    disk.faults.full = true;
    void node?.supervisor.stopped.then(() => disk.faults.full && victim.node === node && victim.kill());
    await endure();
  },

  async 'silent-link'({ cluster, victim, random, choose, endure }) {
    const peers = cluster.hosts.filter((host) => host !== victim).map(({ address }) => address);
    const scope = choose('one peer', 'peers', 'clients', 'everyone');
    const way = choose('both', 'both', 'inbound', 'outbound', 'accepted connections', 'dialled connections');
    const peer = pick(random, peers);
    cluster.network.impair((link) => {
      const isInScope = {
        'one peer': touches(link, peer),
        peers: link.isOfPeers,
        clients: !link.isOfPeers,
        everyone: true,
      };
      if (!touches(link, victim.address) || !isInScope[scope]) return undefined;
      const isAccepted = link.callee === victim.address;
      if (way === 'inbound' || way === 'outbound') return isAccepted === (way === 'inbound') ? 'requests' : 'responses';
      return way === 'both' || isAccepted === (way === 'accepted connections') ? 'both' : undefined;
    });
    await endure();
  },

  /** Requests take effect, but their connections break before the replies arrive. */
  async 'lost-replies'({ cluster: { network }, victim, random, choose, endure }) {
    const isOfPeers = choose('clients', 'clients', 'peers') === 'peers';
    const isSelected = (link: Link): boolean => touches(link, victim.address) && link.isOfPeers === isOfPeers;
    let isOver = false;
    const enduring = endure().then(() => {
      isOver = true;
    });
    while (!isOver) {
      network.impair((link) =>
        isSelected(link) ? (link.callee === victim.address ? 'responses' : 'requests') : undefined,
      );
      await sleep(100 + 500 * random());
      network.reset(isSelected);
      network.heal();
      await Promise.race([enduring, sleep(2000 * random())]);
    }
  },

  async 'wrong-clock'({ victim, choose, endure }) {
    victim.clockOffsetMs = choose(-8 * HOUR_MS, -60_000, -5000, 5000, 60_000, 8 * HOUR_MS);
    await endure();
  },

  async 'wrong-clocks'({ cluster, choose, endure }) {
    // A schedule waits out an error of up to a minute, so the small one must fit into the deadline.
    const offsetMs = choose(10_000, HOUR_MS / 6, 8 * HOUR_MS);
    for (const host of cluster.hosts) host.clockOffsetMs = offsetMs;
    await endure();
    await cluster.heal();
    await endure();
  },

  /** On every node, a client holds reads, listings and jobs, and takes no more responses. */
  async 'stalled-client'({ cluster, choose, endure }) {
    const clients = cluster.hosts.map((host) => cluster.connectTo(host, 'stalled'));
    const started = clients.flatMap((client) => {
      const listings = Array.from({ length: LIMITS.namespaceLists }, () => client.namespaces());
      return [client.tail(), client.read({ backwards: true }), ...listings].map((read) => read.next());
    });
    const never = () => new Promise(() => undefined);
    const worker = clients[0]
      ?.group('plain')
      .run(never, { concurrency: 1, stopTimeoutMs: 0, onFailure: ignoreFailure });
    const ended = Promise.allSettled([worker, ...started]);
    await sleep(choose(1, 50));
    if (choose('application', 'socket') === 'socket')
      cluster.network.impair(({ caller }) => (caller === 'stalled' ? 'unread' : undefined));
    await endure();
    cluster.network.heal();
    await Promise.all([ended, ...clients.map((client) => client.close())]);
  },

  async 'lost-index'(context) {
    const hosts = context.choose('one', 'one', 'all') === 'one' ? [context.victim] : context.cluster.hosts;
    for (const host of hosts) host.kill();
    for (const host of hosts) host.deleteIndexes();
    await restart(context, hosts);
  },

  async kill(context) {
    context.victim.kill({ losesPower: context.choose('process', 'power') === 'power' });
    await context.endure();
    await restart(context, [context.victim]);
  },

  async 'power-failure'(context) {
    for (const host of context.cluster.hosts) host.kill({ losesPower: true });
    await restart(
      context,
      context.cluster.hosts.filter((host) => host !== context.victim),
    );
  },

  async wipe(context) {
    const { cluster, victim } = context;
    victim.kill();
    victim.wipe();
    await context.endure();
    const admin = cluster.connect('admin');
    await admin.removeMember(cluster.hosts.indexOf(victim) + 1);
    await admin.close();
    await restart(context, [victim]);
  },
};

async function hang({ victim, choose, endure }: FaultContext, operations: readonly DiskOperation[]): Promise<void> {
  const { disk, node } = victim;
  const isSingle = choose('every operation', 'every operation', 'one operation') === 'one operation';
  disk.hangs = (operation) => operations.includes(operation) && !(isSingle && disk.isHanging);
  await endure();
  // A follower may not read at all.
  if (!disk.isHanging) return;
  await until('the node with the hanging disk is not ready', () => !node?.isReady, { timeoutMs: PROGRESS_MS });
  assert.ifError(node?.failure);
  await endure();
}

/** Fills disks while jobs wait, and returns when the nodes have noticed. */
function fill({ jobs, choose }: FaultContext, hosts: Host[], levels: Host['pressure'][]): Promise<void> {
  return jobs.withBacklog(async () => {
    for (const host of hosts) host.pressure = choose(...levels);
    await sleep(2 * LIMITS.spaceCheckMs);
  });
}

/** A slow disk prolongs the time in which a node catches up. */
async function restart({ choose, endure }: FaultContext, hosts: readonly Host[]): Promise<void> {
  await Promise.all(hosts.map((host) => host.start()));
  const slowMs = choose(0, 20, hosts.length === 1 ? 200 : 0);
  for (const { disk } of hosts) disk.slowMs = slowMs;
  await endure();
}

function touches({ caller, callee }: Link, address: string): boolean {
  return caller === address || callee === address;
}
