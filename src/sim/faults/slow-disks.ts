import type { Random } from '../../base/index.ts';
import { between, pick } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';

const DELAY_MS_MIN = 50;
const DELAY_MS_MAX = 1000;
/** A slow disk delays every Nth fsync, with N in this range. */
const EVERY_MIN = 3;
const EVERY_MAX = 13;
/** Otherwise crashes could interrupt every start of a node, and leave the whole run without a majority. */
const STARTUP_DELAYS_MAX = 40;

/**
 * Delays occasional fsyncs on otherwise fast disks. A node then learns that records are committed before they are
 * locally durable, and operations that need several fsyncs stay half done for longer.
 *
 * A run has no slow disk, one permanently slow disk, or disks that are slow for random periods. This uses a separate
 * random stream, so that it does not affect runs without slow disks.
 */
export class SlowDisks {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;

  constructor(cluster: SimulatedCluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
  }

  begin(): void {
    const style = this.random();
    if (style < 0.25) return;
    if (style < 0.6) this.slow(pick(this.random, this.cluster.hosts.values()));
    else this.strikeAfter(between(this.random, 50, 400));
  }

  private strikeAfter(delayMs: number): void {
    const { cluster } = this;
    cluster.after(delayMs, () => {
      if (cluster.calm) return;
      const { disk } = this.slow(pick(this.random, this.cluster.hosts.values()));
      const { syncDelayMs } = disk.faults;
      const forMs = between(this.random, 100, 1500);
      cluster.after(forMs, () => {
        if (disk.faults.syncDelayMs === syncDelayMs) disk.faults.syncDelayMs = undefined;
      });
      this.strikeAfter(between(this.random, 20, 2 * forMs));
    });
  }

  /** Starts delaying every Nth fsync of a host. */
  private slow(host: SimulatedHost): SimulatedHost {
    const { stats } = this.cluster;
    const every = between(this.random, EVERY_MIN, EVERY_MAX);
    let syncs = 0;
    let startupDelays = 0;
    host.disk.faults.syncDelayMs = () => {
      if (++syncs % every !== 0) return 0;
      startupDelays = host.stream === undefined ? startupDelays + 1 : 0;
      if (startupDelays > STARTUP_DELAYS_MAX) return 0;
      stats.slowSyncs++;
      return between(this.random, DELAY_MS_MIN, DELAY_MS_MAX);
    };
    return host;
  }
}
