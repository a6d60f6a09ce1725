import { FlotillaError, type Random } from '../../base/index.ts';
import { DEFAULT_GROUP, type IndexResponse } from '../../stream/index.ts';
import { between } from '../draws.ts';
import type { IndexFetch, SimulatedCluster } from '../runtime/cluster.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';
import type { Erasures } from '../workloads/erasures.ts';

const FAULTS = ['crash', 'corruption', 'disconnect', 'merge', 'erasure', 'erasure', 'erasure'] as const;
/** The share of the requests for files that meet each entry of `FAULTS`. */
const FAULT_SHARE = 0.025;

/** Deletes indexes, so that replicas copy them from their peers, and disturbs all copies. */
export class IndexCopies {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;
  private readonly erasures: Erasures | undefined;

  constructor(cluster: SimulatedCluster, random: Random, erasures: Erasures | undefined) {
    this.cluster = cluster;
    this.random = random;
    this.erasures = erasures;
  }

  begin(): void {
    const { cluster, random } = this;
    cluster.onIndexFetch = (fetch) => this.disturb(fetch);
    const gapMs = (): number => between(random, 300, 2000);
    cluster.repeat(gapMs, () => this.loseIndex(random() < 0.3 ? cluster.anyLeader() : cluster.any()));
    if (this.erasures !== undefined) this.watchPurges();
  }

  /** A node that has purged sooner than a peer must not get the erased events back from it. */
  private watchPurges(delayMs = 20): void {
    const { cluster, random } = this;
    cluster.after(delayMs, () => {
      if (cluster.calm) return;
      const running = [...cluster.hosts.values()].filter(({ stream }) => stream?.group.members.votes === true);
      const purged = ({ stream }: SimulatedHost): number => stream?.purge.progress.purgedThrough ?? 0;
      const ahead = running.find((host) => running.some((peer) => purged(peer) < purged(host)));
      if (ahead === undefined) return this.watchPurges();
      // A restart postpones a purge.
      for (const peer of running) if (purged(peer) < purged(ahead) && random() < 0.7) this.restart(peer, false);
      this.loseIndex(ahead);
      this.watchPurges(500);
    });
  }

  private loseIndex(host: SimulatedHost): void {
    const replica = host.disk.find(host.pathOf(DEFAULT_GROUP));
    if (host.stream === undefined || replica?.kind !== 'directory' || !replica.entries.has('index')) return;
    this.restart(host, false);
    replica.remove('index');
    replica.sync();
  }

  private async disturb(fetch: IndexFetch): Promise<IndexResponse> {
    const { cluster, random } = this;
    const { host, request } = fetch;
    if (request.name === '' || cluster.calm) return await fetch.send();
    const { process } = host;
    const fault = FAULTS[Math.floor(random() / FAULT_SHARE)];
    if (fault === 'disconnect') throw new FlotillaError('OUTCOME_UNKNOWN', 'the connection was lost');
    if (fault === 'corruption') this.corrupt(fetch);
    if (fault === 'crash')
      cluster.after(between(random, 0, 10), () => {
        if (cluster.calm || host.process !== process) return;
        cluster.stats.crashedCopies++;
        this.restart(host, random() < 0.5);
      });
    if (fault === 'erasure' && this.erasures !== undefined) {
      cluster.stats.erasuresInCopies++;
      this.erasures.eraseSomebody();
    }
    // The peer meanwhile merges or purges its runs.
    if (fault === 'merge' || (fault === 'erasure' && this.erasures !== undefined))
      await new Promise<void>((resolve) => process?.schedule(between(random, 200, 1500), resolve));
    const response = await fetch.send();
    this.erasures?.suspect(host.actor);
    if (response.content.byteLength === 0) cluster.stats.outdatedCopies++;
    return response;
  }

  private corrupt({ peer, request }: IndexFetch): void {
    const file = peer?.disk.find(`${peer.pathOf(request.group)}/index/${request.name}`);
    if (file?.kind !== 'file') return;
    const content = Buffer.from(file.content);
    const position = request.position + Math.floor(this.random() * request.bytes);
    content[position] = (content[position] ?? 0) ^ 1;
    file.damage(content);
    this.cluster.stats.corruptCopies++;
  }

  private restart(host: SimulatedHost, power: boolean): void {
    this.cluster.crash(host, power);
    this.cluster.restartAfter(between(this.random, 1, 40), host);
  }
}
