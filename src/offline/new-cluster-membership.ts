import {
  advanced,
  FlotillaError,
  type GroupId,
  LIMITS,
  type LogIndex,
  logIndex,
  type NodeInstance,
  sameInstance,
  type Term,
  term,
} from '../base/index.ts';
import { CLUSTER_GROUP, MACHINES } from '../cluster/index.ts';
import {
  encodeMembership,
  type LogRecord,
  type LogTail,
  type Membership,
  sealRecord,
  tailAfter,
} from '../codecs/index.ts';
import { isVoter, type ReplicaInstance, replicaInstance } from '../raft/index.ts';
import { type GroupLog, type RecoveredGroup, systemClock } from '../raft-group/index.ts';
import { ClusterMachine, type ClusterState, encodeContent, type Founding } from '../state-machines/cluster/index.ts';
import type { RecordKind } from '../state-machines/index.ts';
import { groupsPathOf, type NodeIdentity } from '../storage/directory/index.ts';
import type { Disk } from '../storage/disk/index.ts';
import { type LevelStorage, openStorage } from '../storage/index.ts';
import { DEFAULT_GROUP } from '../stream/index.ts';
import { bootstrapCheckpoint } from '../upgrade/index.ts';

/** A stopped node's directory and identity. */
export interface StoppedFolder {
  readonly path: string;
  readonly identity: NodeIdentity;
  readonly disk: Disk;
}

/** Opens and verifies all Raft groups, as startup does. */
export async function openFolder(
  { path, identity, disk }: StoppedFolder,
  segmentBytes?: number,
): Promise<LevelStorage> {
  const directory = { path, groupsPath: groupsPathOf(path), identity };
  const size = segmentBytes === undefined ? {} : { segmentBytes };
  return await openStorage({ directory, clock: systemClock, machines: MACHINES, disk, ...size });
}

/** Returns a configuration with this replica as its only member. */
export function singleMemberConfiguration(replica: ReplicaInstance): Membership {
  return { voters: [replica.actor], outgoing: [], learners: [], members: [replicaInstance(replica, replica.replica)] };
}

/** Identifies the new single-node cluster that a recovery, repair or restore creates. */
export interface NewCluster {
  readonly clusterId: string;
  /** The new incarnation of each Raft group. */
  readonly incarnations: ReadonlyMap<GroupId, string>;
}

/**
 * Appends a configuration with only this node to each of a stopped node's logs, in a new term, unless the log already
 * belongs to the new cluster. All earlier records then count as committed, because no other voter remains.
 */
export async function beginNewCluster(folder: StoppedFolder, cluster: NewCluster): Promise<void> {
  const { identity } = folder;
  await using storage = await openFolder(folder);
  for (const group of storage.groups()) {
    const log = storage.group(group);
    const { hardState, tail, memberships, replica } = log.recovered;
    const before = group === CLUSTER_GROUP ? await clusterStateIn(log) : undefined;
    // Group 0 can have only this node while a stream still lists another. It needs the new id all the same.
    const hasOldId = before !== undefined && before.clusterId !== '' && before.clusterId !== cluster.clusterId;
    if (!hasOldId && isOnlyMember(latestOf(memberships), replicaInstance(identity, replica))) {
      log.recordCommitIndex(tail.index);
      continue;
    }
    if (group === CLUSTER_GROUP && identity.migration !== undefined && tail.index === 0) {
      // The majority was lost before the migration could fill group 0. The node announces its address at startup.
      const alone = {
        ...singleMemberConfiguration(identity),
        members: [{ actor: identity.actor, instance: identity.instance, address: '' }],
      };
      const { incarnation } = storage.group(DEFAULT_GROUP).recovered;
      const snapshot = bootstrapCheckpoint(cluster.clusterId, alone, incarnation);
      await storage.persist([{ group, records: [], snapshot }]);
      continue;
    }
    const next = { term: term(hardState.term + 1), vote: identity.actor };
    const records = recordsOf(before, tail, replicaInstance(identity, replica), cluster, next.term);
    await storage.persist([{ group, hardState: next, records }]);
    log.recordCommitIndex(tailAfterAll(tail, records).index);
  }
}

/**
 * Returns the records that start the new cluster. The configuration comes last, so its presence implies that the others
 * were written. `before` is the cluster state, and is given only for group 0.
 */
function recordsOf(
  before: ClusterState | undefined,
  tail: LogTail,
  replica: ReplicaInstance,
  cluster: NewCluster,
  newTerm: Term,
): LogRecord[] {
  const records: LogRecord[] = [];
  const append = (kind: RecordKind, body: Uint8Array): void => {
    const unsealed = { kind, term: newTerm, eventCount: 0, payloadBytes: body.byteLength };
    records.push(sealRecord(tailAfterAll(tail, records), unsealed, (payload) => payload.set(body)));
  };
  // If the cluster was never founded, there is nothing to replace. The node founds it at startup.
  if (before !== undefined && before.clusterId !== '')
    append('cluster', encodeContent(foundingOf(before, replica, cluster)));
  append('configuration', encodeMembership(singleMemberConfiguration(replica)));
  return records;
}

/** Returns the cluster state after applying the whole log, including records not known to be committed. */
export async function clusterStateIn(log: GroupLog): Promise<ClusterState> {
  const { state, tail } = log.recovered;
  const machine = ClusterMachine.decode(state);
  for await (const record of recordsBetween(log, machine.appliedIndex, tail.index)) machine.apply(record);
  return machine.state;
}

/** Yields the records after `after`, up to and including `to`. */
export async function* recordsBetween(log: GroupLog, after: LogIndex, to: LogIndex): AsyncGenerator<LogRecord> {
  for (let last = after; last < to;) {
    const records = await log.read(logIndex(last + 1), to, LIMITS.readChunkBytes);
    yield* records;
    last = advanced(last, records.at(-1)?.index ?? last, 'reading a log');
  }
}

/** Returns the content of the new cluster's founding record. Streams without a surviving replica are dropped. */
export function foundingOf(
  state: ClusterState,
  { actor, instance }: NodeInstance,
  { clusterId, incarnations }: NewCluster,
): Founding {
  // Keep the old address. If the node starts with another one, it announces that.
  const { address = '' } = state.members.find((each) => sameInstance(each, { actor, instance })) ?? {};
  const streams = state.streams.flatMap((entry) => {
    const incarnation = incarnations.get(entry.group);
    // A stream that was still being restored may be incomplete.
    if (incarnation === undefined || entry.restoredBy !== undefined) return [];
    const { placement, ...stream } = { ...entry, incarnation };
    return placement === undefined
      ? stream
      : {
          ...stream,
          placement: { wanted: placement.wanted, replicas: [actor], leader: actor, founders: [], later: [] },
        };
  });
  return { clusterId, members: [{ actor, instance, address }], streams };
}

export function tailAfterAll(tail: LogTail, records: readonly LogRecord[]): LogTail {
  const last = records.at(-1);
  return last === undefined ? tail : tailAfter(last);
}

export function latestOf(memberships: RecoveredGroup['memberships']): Membership {
  const latest = memberships.at(-1);
  if (latest === undefined) throw new FlotillaError('DATA_LOSS', 'the log names no members');
  return latest.membership;
}

export function isMember({ members }: Membership, { instance }: NodeIdentity): boolean {
  return members.some((member) => member.instance === instance);
}

/** A rebuilt replica has a new replica id, so a configuration from before the rebuild does not include it. */
function isOnlyMember(membership: Membership, replica: ReplicaInstance): boolean {
  const isSelf = (member: ReplicaInstance): boolean =>
    sameInstance(member, replica) && member.replica === replica.replica;
  return membership.members.length === 1 && membership.members.every(isSelf) && isVoter(membership, replica.actor);
}
