import type { Random } from '../../base/index.ts';
import { type PackedBody, packBody } from '../../codecs/index.ts';
import { type AppendCondition, compileConditions, type EventId } from '../../event/index.ts';
import type { Stream } from '../../stream/index.ts';
import { below } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';

/** The share of runs that have conditional appends, which change the log for all other workloads. */
const SHARE = 0.5;
const CLIENTS = 3;
const NAMES = 12;
const TYPES = ['', 'made', 'sold'];

/** Producers that compete with each other using conditional appends. */
export class ConditionalClients {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;
  private nonce = 0;
  /** The id in the latest receipt that any of these producers received. */
  private seen: EventId | undefined;

  constructor(cluster: SimulatedCluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
  }

  begin(): void {
    if (this.random() >= SHARE) return;
    const gapMs = (): number => 5 + below(this.random, 120);
    for (let client = 0; client < CLIENTS; client++) this.cluster.repeat(gapMs, () => this.act());
  }

  private act(): void {
    const host = this.random() < 0.7 ? this.cluster.anyLeader() : this.cluster.any();
    this.cluster.scheduler.inputAfter(0, host, ({ stream }) => {
      if (stream !== undefined) void this.append(stream);
    });
  }

  private async append(stream: Stream): Promise<void> {
    const { acknowledgements, stats } = this.cluster;
    const name = below(this.random, NAMES);
    const conditions = this.conditionsFor(name);
    const body = this.newBody(name);
    acknowledgements.sent(body, conditions);
    try {
      const proposed = await stream.submit(body, { conditions });
      stats.conditionsHeld++;
      this.seen = { counter: proposed.firstCounter, actor: proposed.actor };
      this.cluster.defer(() => acknowledgements.acknowledged(body, proposed));
    } catch (error) {
      this.cluster.defer(() => acknowledgements.rejected(body, error));
    }
  }

  /**
   * Builds conditions for a namespace. They require that it has no events, or that it or similar namespaces have no
   * events after the last known event.
   */
  private conditionsFor(name: number): AppendCondition[] {
    const globs = [this.random() < 0.8 ? `/c/${name}` : `/c/${name % 3}*`];
    if (this.random() < 0.3) return compileConditions([{ globs }]);
    const types = this.random() < 0.3 ? [TYPES[1 + below(this.random, 2)] ?? ''] : [];
    return compileConditions([{ globs, types, after: this.seen }]);
  }

  private newBody(name: number): PackedBody {
    for (;;) {
      const event = {
        namespace: `/c/${name}`,
        type: TYPES[below(this.random, TYPES.length)],
        data: Buffer.from(`conditional ${this.nonce++}`),
      };
      const body = packBody([event]);
      if (this.cluster.acknowledgements.isNew(body)) return body;
    }
  }
}
