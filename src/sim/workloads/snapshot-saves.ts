import { actorId, counter, type Random } from '../../base/index.ts';
import { discardSnapshotsCommand, SkippedSnapshot, snapshotCommand } from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import { below } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';

/** The share of runs that have aggregate snapshots. */
const SHARE = 0.4;

/**
 * Saves and discards aggregate snapshots. All replicas must reach the same `SnapshotLedger`, even if they start from a
 * checkpoint.
 */
export class SnapshotSaves {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;

  constructor(cluster: SimulatedCluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
  }

  begin(): void {
    if (this.random() >= SHARE) return;
    const { cluster } = this;
    const gapMs = (): number => 100 + below(this.random, 1000);
    cluster.repeat(gapMs, () => {
      cluster.scheduler.inputAfter(0, cluster.anyLeader(), ({ stream }) => stream && this.change(stream));
    });
  }

  private change({ group, state, aggregateSnapshots }: Stream): void {
    const snapshot = {
      key: Uint8Array.of(below(this.random, 4)),
      firstCounter: state.begin.firstCounter,
      lastId: { counter: counter(state.nextCounter - 1), actor: actorId(1) },
      lastIndex: state.appliedIndex,
      state: new Uint8Array(below(this.random, 300)),
      account: 'cluster',
    };
    const command =
      this.random() < 0.2
        ? discardSnapshotsCommand(group.self)
        : snapshotCommand(group.self, snapshot, aggregateSnapshots.generation);
    group.execute(command).then(
      () => void this.cluster.stats.aggregateSnapshots++,
      (error: unknown) => error instanceof SkippedSnapshot || this.cluster.expectRefusal(error),
    );
  }
}
