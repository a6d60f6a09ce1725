import type { Random } from '../../base/index.ts';
import { channelCommand } from '../../state-machines/stream/index.ts';
import type { StreamGroup } from '../../stream/index.ts';
import { below } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';

/** The share of runs that have channels. */
const SHARE = 0.4;
const NAMES = ['first', 'second', 'SECOND', 'third'];

/** Creates and deletes channels. All replicas must agree on them, whether from replay, a checkpoint or a snapshot. */
export class ChannelChanges {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;

  constructor(cluster: SimulatedCluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
  }

  begin(): void {
    if (this.random() >= SHARE) return;
    const { cluster } = this;
    const gapMs = (): number => 100 + below(this.random, 1500);
    cluster.repeat(gapMs, () => {
      cluster.scheduler.inputAfter(0, cluster.anyLeader(), ({ stream }) => this.change(stream?.group));
    });
  }

  private change(group: StreamGroup | undefined): void {
    const name = NAMES[below(this.random, NAMES.length)] ?? '';
    const filter = { globs: [`/${below(this.random, 9)}/**`], exclude: [], types: [], where: [], ignoreCase: false };
    const change =
      this.random() < 0.6 ? ({ action: 'create', name, filter } as const) : ({ action: 'delete', name } as const);
    group?.execute(channelCommand(group.self, change)).then(() => {
      this.cluster.stats.channelsChanged++;
    }, this.cluster.expectRefusal);
  }
}
