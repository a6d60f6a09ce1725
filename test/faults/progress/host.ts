import { type Random, seededRandom } from '../../../src/base/index.ts';
import { formatAddress } from '../../../src/node/config/index.ts';
import { GuestNode, type ServerConfig, type Volume } from '../../../src/node/embedded/index.ts';
import { type Clock, systemClock } from '../../../src/raft-group/index.ts';
import { type Ballast, openPrivateDirectory } from '../../../src/storage/index.ts';
import { HangingDisk } from './disk.ts';
import type { Network } from './network.ts';

export const MIN_FREE_BYTES = 64 * 2 ** 20;
/** The free space that causes each level of disk pressure. */
const FREE_BYTES = { ok: 8 * MIN_FREE_BYTES, low: 0.75 * MIN_FREE_BYTES, full: 0.25 * MIN_FREE_BYTES };

/** One machine: its disk, its clock and the node that runs on it. */
export class Host {
  readonly address: string;
  /** Undefined while the node is killed. */
  node: GuestNode | undefined;
  disk: HangingDisk;
  pressure: keyof typeof FREE_BYTES = 'ok';
  clockOffsetMs = 0;
  private readonly config: ServerConfig;
  private readonly network: Network;
  private readonly random: Random;
  /** Virtual time has no load, so half of the seeds claim it. Those cover both kinds of stream. */
  private readonly isBusy: boolean;

  constructor(config: ServerConfig, network: Network, seed: number) {
    this.config = config;
    this.network = network;
    this.address = formatAddress(config.advertise);
    this.random = seededRandom(seed + config.actor);
    this.isBusy = seed % 4 >= 2;
    this.disk = new HangingDisk(this.random);
    network.servers.set(this.address, () => this.node?.server);
  }

  async start(): Promise<void> {
    const { config, disk } = this;
    const isAlive = (): boolean => this.disk === disk;
    const clock: Clock = {
      nowMs: systemClock.nowMs,
      utcMs: () => Date.now() + this.clockOffsetMs,
      after: (delayMs, run) => systemClock.after(delayMs, () => isAlive() && run()),
      soon: (run) => systemClock.soon(() => isAlive() && run()),
      isBusy: () => this.isBusy,
    };
    const ballast: Ballast = {
      bytes: 0,
      journaledBytes: 0,
      largestLogBytes: 0,
      missingBytes: 0,
      freeBytes: async () => (disk.faults.full ? 0 : FREE_BYTES[this.pressure]),
      refill: async () => 0,
      ensureFree: async () => undefined,
    };
    const openVolume = async (): Promise<Volume> => ({
      directory: await openPrivateDirectory(disk, config.actor, true),
      disk,
      ballast,
      segmentBytes: config.segmentBytes,
    });
    const channel = this.network.channelOf(this.address, isAlive);
    this.node = await GuestNode.start(config, { clock, channel, openVolume, bindsPort: false });
    // A private directory expects no power failure, so it does not sync its own name.
    disk.root.sync();
  }

  /** The next run gets a copy of the disk, so that nothing that the node does while it unwinds has an effect. */
  kill({ losesPower = false } = {}): void {
    const { node, disk } = this;
    this.node = undefined;
    disk.crash(losesPower);
    this.disk = new HangingDisk(this.random, disk);
    node?.server?.close();
    this.network.reset(({ caller }) => caller === this.address);
    void node?.kill();
  }

  /** Call it while the node is killed. */
  wipe(): void {
    this.disk = new HangingDisk(this.random);
  }

  /** Call it while the node is killed. */
  deleteIndexes(directory = this.disk.root): void {
    directory.remove('index');
    directory.sync();
    for (const inode of directory.entries.values()) if (inode.kind === 'directory') this.deleteIndexes(inode);
  }

  async heal(): Promise<void> {
    this.disk.heal();
    this.pressure = 'ok';
    this.clockOffsetMs = 0;
    if (this.node === undefined) await this.start();
  }
}
