import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { type ConnectOptions, guestConfig, LocalClients } from '../../../src/node/embedded/index.ts';
import type { Stream } from '../../../src/stream/index.ts';
import { until } from '../../support/until.ts';
import { SETTLE_MS } from '../mixed/settled.ts';
import { Host, MIN_FREE_BYTES } from './host.ts';
import { Network } from './network.ts';

const ADDRESSES = [1, 2, 3].map((number) => `node-${number}.invalid:3000`);

/** Three nodes in memory, and the stream that carries the load. */
export class Cluster {
  readonly network = new Network();
  readonly hosts: Host[] = [];
  readonly stream: string;

  private constructor(stream: string) {
    this.stream = stream;
  }

  /** Odd seeds use a created stream, which has a placement and a preferred leader. */
  static async start(seed: number, logPath: string): Promise<Cluster> {
    const cluster = new Cluster(seed % 2 === 0 ? 'default' : 'created');
    const flags = {
      'log-dest': logPath,
      'min-free-space': MIN_FREE_BYTES,
      'purge-delay': '15s',
      'heartbeat-interval': '200ms',
    };
    for (const [at, advertise] of ADDRESSES.entries()) {
      const peers = ADDRESSES.filter((other) => other !== advertise);
      const fixed = { advertise, port: 0, threads: 0, 'actor-id': at + 1, 'peer-addr': peers };
      cluster.hosts.push(new Host(await guestConfig(flags, fixed), cluster.network, seed));
    }
    await cluster.heal();
    const admin = cluster.connect('admin', { stream: 'default' });
    if (cluster.stream !== 'default') await admin.createStream(cluster.stream);
    await admin.close();
    return cluster;
  }

  /** The nodes that consider themselves the stream's leader. */
  get leaders(): Host[] {
    return this.hosts.filter((host) => this.replicaOn(host)?.role === 'leader');
  }

  /** The term of the stream's leader, unless there is none or a deposed one has yet to notice. */
  get term(): number | undefined {
    const [leader, other] = this.leaders;
    return leader && !other ? this.replicaOn(leader)?.term : undefined;
  }

  connect(name: string, options: ConnectOptions = {}, hosts = this.hosts): FlotillaClient {
    const addresses = hosts.map(({ address }) => address);
    return new LocalClients(this.network.channelOf(name)).connect(addresses, { stream: this.stream, ...options });
  }

  /** Returns a client that uses no other node. */
  connectTo(host: Host, name: string): FlotillaClient {
    return this.connect(name, { discover: false, followLeader: false }, [host]);
  }

  /** Ends all faults, and waits until the cluster could lose any node. */
  async heal(): Promise<void> {
    this.network.heal();
    await Promise.all(this.hosts.map((host) => host.heal()));
    const options = { timeoutMs: SETTLE_MS, state: () => this.describe() };
    await until('every node is ready and votes', () => this.hosts.every(isWhole), options);
  }

  describe(): string {
    const lines = this.hosts.map(({ address, node }) => {
      const groups = [...(node?.member?.replication.groups.all ?? [])].map(
        ({ id, role, term, commitIndex, state, membership }) =>
          `\n  Raft group ${id}: ${role}, term ${term}, committed ${commitIndex}, applied ${state.appliedIndex}, ` +
          `voters ${membership.voters}`,
      );
      return `${address} ${node?.failure ?? JSON.stringify(node?.supervisor.node?.readiness())}${groups.join('')}`;
    });
    return lines.join('\n');
  }

  replicaOn({ node }: Host): Stream['group'] | undefined {
    return node?.member?.replication.streamNamed(this.stream)?.group;
  }
}

function isWhole({ node }: Host): boolean {
  assert.ifError(node?.failure);
  if (node?.member === undefined || !node.isReady) return false;
  return [...node.member.replication.groups.all].every(({ members: { isAdmitted, committed }, membership }) => {
    const isSettled = committed.outgoing.length === 0 && membership.learners.length === 0;
    return isAdmitted && isSettled && committed.voters.length === ADDRESSES.length;
  });
}
