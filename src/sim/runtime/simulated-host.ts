import { actorId, type GroupId, type Member, type Random } from '../../base/index.ts';
import { CLUSTER_GROUP, MACHINES, NO_MEMBERS } from '../../cluster/index.ts';
import { type LogRecord, type Membership, SUPPORTED_VERSIONS } from '../../codecs/index.ts';
import type { Clock, StoredMachine } from '../../raft-group/index.ts';
import { CLUSTER_KIND } from '../../state-machines/cluster/index.ts';
import { STREAM_KIND } from '../../state-machines/stream/index.ts';
import { guardFormatOf } from '../../storage/disk/index.ts';
import {
  type LevelStorage,
  type NodeIdentity,
  openStorage,
  type QuarantinePolicy,
  withNextBoot,
  withStamps,
} from '../../storage/index.ts';
import { DEFAULT_GROUP } from '../../stream/index.ts';
import { isCopyOf } from '../checks/erasure-history.ts';
import { Violation } from '../checks/violation.ts';
import type { PlantedBug } from './cluster-options.ts';
import { SimulatedDisk } from './disk.ts';
import { SimulatedDatabase } from './disk-database.ts';
import { type Inode, SimulatedDirectory, SimulatedFile } from './disk-tree.ts';
import { Host } from './process.ts';
import type { EventQueue } from './time.ts';

export const CLUSTER_ID = 'c'.repeat(32);
/** The Raft groups on every node, and their state machines. */
export const GROUPS = new Map<GroupId, StoredMachine & { readonly name: string }>([
  [CLUSTER_GROUP, CLUSTER_KIND],
  [DEFAULT_GROUP, STREAM_KIND],
]);
const INCARNATION = '5'.repeat(32);
const PATH = '/node';

/**
 * The state of a host's durable data: `whole`, `damaged` (its disk was corrupted) or `lost` (the node reported the loss
 * and never restarts).
 */
export type Condition = 'whole' | 'damaged' | 'lost';

/** A host with a simulated disk and clock. */
export class SimulatedHost extends Host {
  readonly disk: SimulatedDisk;
  /** The speed of its monotonic clock relative to true time. */
  readonly clockRate: number;
  condition: Condition = 'whole';
  /** The paths that were replaced by stale copies, for the report of a violation. */
  readonly stalePaths: string[] = [];
  /** The storage of its latest process. */
  storage: LevelStorage | undefined;
  private readonly folder: { readonly path: string; readonly groupsPath: string; identity: NodeIdentity };

  constructor(member: Member, queue: EventQueue, random: Random) {
    super({ ...member, versions: SUPPORTED_VERSIONS });
    this.disk = new SimulatedDisk(queue, random);
    this.clockRate = 0.8 + 0.4 * random();
    const node = new SimulatedDirectory();
    node.make('groups', new SimulatedDirectory());
    node.sync();
    this.disk.root.make('node', node);
    this.disk.root.sync();
    const { actor, instance } = member;
    const format = guardFormatOf(SUPPORTED_VERSIONS.highest);
    const identity: NodeIdentity = { format, actor, instance, secret: '', bootCounter: 0, boots: [] };
    this.folder = { path: PATH, groupsPath: `${PATH}/groups`, identity };
  }

  get hasGroups(): boolean {
    return this.folder.identity.clusterId !== undefined;
  }

  /** The number of starts, and the last one that opened the storage. */
  get boots(): Pick<NodeIdentity, 'bootCounter' | 'stampedBoot'> {
    return this.folder.identity;
  }

  pathOf(group: GroupId): string {
    return `${this.folder.groupsPath}/${group}`;
  }

  /** Opens the server's storage on the disk. On first start, the Raft groups are created with `membership`. */
  async openStorage(options: {
    readonly clock: Clock;
    readonly segmentBytes: number;
    readonly sharingGroups: number | undefined;
    readonly opening: PlantedBug['opening'];
    readonly membership: Membership;
    readonly quarantine: QuarantinePolicy;
    readonly onFailure: (error: unknown) => void;
  }): Promise<LevelStorage> {
    const { folder, disk } = this;
    folder.identity = withNextBoot(folder.identity);
    const storageOptions = { ...options, directory: folder, disk, machines: MACHINES };
    const storage = await openStorage((await options.opening?.(storageOptions)) ?? storageOptions);
    this.storage = storage;
    const membership = this.hasGroups ? NO_MEMBERS : options.membership;
    for (const [group, { name: machine }] of GROUPS) {
      if (this.hasGroups && storage.groups().includes(group)) continue;
      await storage.createGroup({ group, machine, incarnation: INCARNATION, membership });
    }
    folder.identity = withStamps({ ...folder.identity, clusterId: CLUSTER_ID });
    return storage;
  }

  /**
   * Checks that a running node's open segment is intact. If a record is missing or altered, the node should have
   * refused to start, because it could lead with a log that it does not have. Sealed segments are verified when they
   * are read.
   */
  requireOpenSegmentWhole(group: GroupId, records: readonly LogRecord[]): void {
    const segments = this.disk.find(`${this.pathOf(group)}/segments`);
    if (!(segments instanceof SimulatedDirectory)) return;
    const names = [...segments.entries.keys()].sort();
    const open = names
      .map((name) => segments.entries.get(name))
      .findLast((inode) => childOf(inode, 'header') !== undefined);
    const database = childOf(open, 'db');
    const header = childOf(open, 'header');
    if (!(database instanceof SimulatedDatabase) || !(header instanceof SimulatedFile)) return;
    // Records replayed from the journal are still in the write-ahead log.
    const values = database.copy().open();
    for (let index = firstIndexOf(header); index <= records.length; index++) {
      const bytes = values.get(index);
      const record = records[index - 1];
      if (bytes !== undefined && record !== undefined && isCopyOf(bytes, record)) continue;
      throw new Violation(
        'a node does not start with a gap in its log',
        `node ${this.actor} started, but record ${index} in its open segment is ` +
          `${bytes === undefined ? 'missing' : 'corrupt'}`,
      );
    }
  }
}

function childOf(inode: Inode | undefined, name: string): Inode | undefined {
  return inode instanceof SimulatedDirectory ? inode.entries.get(name) : undefined;
}

function firstIndexOf(header: SimulatedFile): number {
  const text = header.content.toString();
  const { before }: { before: { index: number } } = JSON.parse(text.slice(0, text.indexOf('\n')));
  return before.index + 1;
}

export function memberOf(actor: number): Member {
  return { actor: actorId(actor), instance: String(actor).padStart(32, '0'), address: `node${actor}:3000` };
}
