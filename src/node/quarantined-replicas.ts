import { randomInt } from 'node:crypto';
import { type ActorId, FlotillaError, type GroupId, LIMITS, VERSION_4 } from '../base/index.ts';
import { CLUSTER_GROUP, missingGroups, type Replication } from '../cluster/index.ts';
import type { proto } from '../codecs/index.ts';
import { DEFAULT_STREAM } from '../event/index.ts';
import type { Logger, QuarantineNote, ReplicaQuarantine } from '../raft-group/index.ts';
import { type CatalogueEntry, isHeldBy, streamOf } from '../state-machines/cluster/index.ts';
import type { NodeDirectory, QuarantinePolicy } from '../storage/index.ts';
import { DEFAULT_GROUP } from '../stream/index.ts';
import type { Metrics } from '../telemetry/index.ts';

const GUIDE = 'see docs/operations/recovery.md';

/** Decides when a node quarantines single replicas, instead of resyncing all its data or refusing to start. */
export function quarantinePolicy(directory: NodeDirectory, metrics: Metrics, logger: Logger): QuarantinePolicy {
  const isMember = (): boolean => directory.identity.clusterId !== undefined;
  return {
    allows: (corrupt, intact) => {
      // Until version 4 is active, a member may ignore replica ids and mistake the replacement for its predecessor.
      if (!isMember() || directory.requiredVersion < VERSION_4) return false;
      // A single-node cluster has nothing to serve if its catalogue or all of its streams are corrupt.
      return !directory.isAlone || (!corrupt.includes(CLUSTER_GROUP) && intact.some((id) => id !== CLUSTER_GROUP));
    },
    missing: (stored) => (isMember() ? missingGroups(stored) : []),
    newReplicaId: () => randomInt(1, 2 ** 48),
    onQuarantined: (group, { reason, path }) => {
      metrics.replicaQuarantines.inc();
      metrics.damageFound.inc();
      logger.error({ group, reason, path }, 'a replica is corrupt and was quarantined; other streams are not affected');
    },
  };
}

/** Describes a node's quarantined replicas to operators and clients. */
export class QuarantinedReplicas {
  private readonly quarantine: ReplicaQuarantine;
  private readonly replication: Replication;
  private readonly self: ActorId;

  constructor(quarantine: ReplicaQuarantine, replication: Replication) {
    this.quarantine = quarantine;
    this.replication = replication;
    this.self = replication.cluster.group.self;
  }

  /** Omits streams that have moved away, since they need no replacement here. */
  get all(): proto.QuarantinedReplica[] {
    const { cluster, groups } = this.replication;
    return [...this.quarantine.notes].flatMap(([group, { reason, path, atMs }]) => {
      const entry = streamOf(cluster.state, group);
      if (entry !== undefined && !isHeldBy(entry, this.self)) return [];
      const stream = entry?.name ?? (group === DEFAULT_GROUP ? DEFAULT_STREAM : '');
      const state = groups.group(group)?.leader === undefined ? 'waiting' : 'catching-up';
      return [{ stream, group, state, reason, path, sinceMs: atMs }];
    });
  }

  get warnings(): string[] {
    const { all } = this;
    const named = all.slice(0, LIMITS.streamsInWarning).map((replica) => this.warningOf(replica));
    const more = all.length - named.length;
    return more === 0 ? named : [...named, `${more} more replicas are quarantined; run "flotilla cluster status"`];
  }

  /** Whether this node's replica is corrupt, or is a replacement that cannot serve yet. */
  has(group: GroupId): boolean {
    if (this.quarantine.notes.has(group) || this.quarantine.isMarkedCorrupt(group)) return true;
    return this.replication.streams.get(group)?.group.members.isAdmitted === false;
  }

  /** Throws DATA_LOSS if the quarantined replica was the stream's only replica. */
  requireOtherCopy(entry: CatalogueEntry): void {
    const note = this.quarantine.notes.get(entry.group);
    if (note !== undefined && this.isOnlyCopy(entry))
      throw new FlotillaError('DATA_LOSS', this.lossOf(entry, note), { hadNoEffect: true });
  }

  private isOnlyCopy(entry: CatalogueEntry): boolean {
    const { cluster, groups } = this.replication;
    const hasOtherReplica = cluster.state.members.some(({ actor }) => actor !== this.self && isHeldBy(entry, actor));
    return !hasOtherReplica && (groups.group(entry.group)?.leader ?? this.self) === this.self;
  }

  private lossOf({ name }: CatalogueEntry, { path }: Pick<QuarantineNote, 'path'>): string {
    const command = this.replication.cluster.state.members.length === 1 ? 'repair' : 'salvage';
    return (
      `stream "${name}" is unavailable: its only replica, on actor ${this.self}, is corrupt and was quarantined` +
      `${located(path)}. Stop that node and run "flotilla ${command}"; ${GUIDE}`
    );
  }

  warningOf({ stream, group, state, path }: proto.QuarantinedReplica): string {
    const entry = this.replication.cluster.streamNamed(stream);
    if (entry !== undefined && this.isOnlyCopy(entry)) return this.lossOf(entry, { path });
    const unnamed = group === CLUSTER_GROUP ? 'the cluster metadata' : `Raft group ${group}`;
    const subject = `the replica of ${stream === '' ? unnamed : `stream "${stream}"`} was quarantined${located(path)}`;
    if (state === 'catching-up') return `${subject}; its replacement is catching up`;
    return (
      `${subject}; its replacement is waiting to be admitted by a majority. ` +
      `If this persists while all members are running, ${GUIDE}`
    );
  }
}

function located(path: string): string {
  return path === '' ? '' : ` in ${path}`;
}
