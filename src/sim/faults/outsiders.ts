import { logIndex, type Random, term, unrestricted } from '../../base/index.ts';
import { NodeKey, SUPPORTED_VERSIONS } from '../../codecs/index.ts';
import type { CallContext } from '../../grpc-transport/index.ts';
import { CallerHandshake, InboundStreams } from '../../peer/index.ts';
import type { Message } from '../../raft/index.ts';
import { DEFAULT_GROUP } from '../../stream/index.ts';
import { between, pick } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { PlantedBug } from '../runtime/cluster-options.ts';
import type { Process } from '../runtime/process.ts';
import { CLUSTER_ID, memberOf, type SimulatedHost } from '../runtime/simulated-host.ts';

/**
 * Simulates an attacker that can reach the nodes and knows their public information. It impersonates a member in the
 * server's real handshake and, if accepted, sends a harmful Raft message. The handshake must always reject it.
 */
export class Outsiders {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;
  private readonly bug: PlantedBug | undefined;
  private readonly own = NodeKey.generate();

  constructor(cluster: SimulatedCluster, random: Random, bug: PlantedBug | undefined) {
    this.cluster = cluster;
    this.random = random;
    this.bug = bug;
  }

  begin(): void {
    this.cluster.after(between(this.random, 50, 1500), () => {
      if (this.cluster.calm) return;
      void this.strike();
      this.begin();
    });
  }

  private async strike(): Promise<void> {
    const { cluster } = this;
    const target = pick(this.random, this.cluster.hosts.values());
    const victim = pick(this.random, this.cluster.hosts.values());
    const message = this.forged(target);
    if (target === victim || message === undefined) return;
    const isAccepted = this.bug?.acceptsOutsiders === true || (await this.isAuthenticated(target, victim));
    if (!isAccepted) cluster.stats.outsidersRefused++;
    else
      cluster.scheduler.inputAfter(1, target, (process: Process) =>
        process.receive({
          from: victim.actor,
          identity: victim.identity,
          to: target.actor,
          wanted: target.identity.instance,
          group: DEFAULT_GROUP,
          message,
          records: [],
        }),
      );
  }

  /** Runs the server's handshake with the outsider as the caller, and returns whether it is accepted. */
  private async isAuthenticated(target: SimulatedHost, victim: SimulatedHost): Promise<boolean> {
    const key = NodeKey.generate();
    const self = { ...memberOf(target.actor), instance: key.instance };
    const streams = new InboundStreams(
      {
        clusterId: CLUSTER_ID,
        self,
        key,
        membership: { versions: () => SUPPORTED_VERSIONS, vouchers: () => [], confirmed: async () => undefined },
        bootCounter: 1,
        boots: ['0'.repeat(16)],
        former: [],
        memory: { lastBoot: () => undefined, recordBoot: async () => undefined },
      },
      { requireOriginal: async () => undefined },
    );
    streams.setMembers([...this.cluster.hosts.keys()].map(memberOf));
    const hello = {
      ...memberOf(victim.actor),
      clusterId: CLUSTER_ID,
      bootCounter: 1000,
      boots: ['f'.repeat(16)],
      versions: SUPPORTED_VERSIONS,
      link: 'control',
      wanted: self,
    } as const;
    const handshake = new CallerHandshake(hello, this.own, 'Deliver');
    const headers = new Map<string, string>();
    const inbound = streams.greet(callOf(handshake.metadata, headers), 'Deliver');
    handshake.verifyHeaders((name) => headers.get(name));
    return await streams.authenticate(inbound, { signature: handshake.signature(), vouchers: [] }).then(
      () => true,
      () => false,
    );
  }

  /** Forges a harmful Raft message. Returns undefined if the target is not running. */
  private forged({ process }: SimulatedHost): Message | undefined {
    const stream = process?.stream;
    if (stream === undefined) return undefined;
    const ahead = term(stream.group.term + between(this.random, 0, 3));
    const { index } = stream.group.tail;
    const kind = between(this.random, 0, 2);
    if (kind === 0) {
      const last = { lastIndex: logIndex(index + 5), lastTerm: ahead };
      return { type: 'vote-request', term: ahead, ...last, preVote: false, leadershipTransfer: true };
    }
    if (kind === 1) return { type: 'heartbeat', term: ahead, commitIndex: index, round: 1, quiesce: false };
    return {
      type: 'append-result',
      term: stream.group.term,
      accepted: true,
      index,
      hintIndex: logIndex(0),
      hintTerm: term(0),
    };
  }
}

function callOf(metadata: Readonly<Record<string, string>>, headers: Map<string, string>): CallContext {
  return {
    caller: unrestricted('an outsider'),
    metadata: (name) => metadata[name],
    signal: new AbortController().signal,
    peer: 'outside:1',
    sentAfterMs: 0,
    sendHeaders: (sent = {}) => {
      for (const [name, value] of Object.entries(sent)) headers.set(name, value);
    },
  };
}
