import { join } from 'node:path';
import { type ActorId, FlotillaError, messageOf, VERSION_4 } from '../base/index.ts';
import { CLUSTER_GROUP, CLUSTER_GROUP_NAME, MACHINES } from '../cluster/index.ts';
import { NodeKey } from '../codecs/index.ts';
import { type Logger, type RecoveredGroup, systemClock } from '../raft-group/index.ts';
import { CLUSTER_KIND } from '../state-machines/cluster/index.ts';
import {
  groupsPathOf,
  KnownMembers,
  type NodeIdentity,
  newIdentity,
  type Predecessor,
  readIdentity,
  writeIdentity,
} from '../storage/directory/index.ts';
import { guardFormatOf, unlessDataLoss } from '../storage/disk/index.ts';
import { type Disk, type LevelStorage, nodeDisk, openStorage } from '../storage/index.ts';
import { withMirror } from '../storage/level/index.ts';
import { DEFAULT_GROUP, incarnationOf } from '../stream/index.ts';
import { BOOTSTRAP_TERM } from './bootstrap-checkpoint.ts';
import { undoFalseQuarantine } from './false-quarantine.ts';
import { legacyMembersOf } from './legacy-members.ts';
import type { StoredCluster } from './running-peers.ts';

/*
 * Migrates a node directory from release 0.1.0a. No record, segment header or checkpoint is rewritten.
 *
 * 1. Do a dry run on a mirror of the Raft groups, and reopen the result. The original is only read.
 * 2. Replace the identity. This is the commit point, because both earlier releases reject its format.
 * 3. Add an empty group 0 and update `known-members`. After a crash, this step is repeated.
 * 4. Mark the migration as finished in the identity.
 *
 * ClusterBootstrap fills group 0 once a majority is running.
 */

export interface MigrationOptions {
  /** The node's directory. The caller holds its lock. */
  readonly path: string;
  readonly actor: ActorId;
  readonly disk?: Disk;
  readonly logger?: Logger;
  /** Runs just before the commit point. If it rejects, the directory stays unchanged. */
  readonly beforeCommit?: (cluster: StoredCluster, log: RecoveredGroup) => Promise<void>;
}

interface MemberFolder {
  readonly path: string;
  readonly disk: Disk;
  readonly identity: NodeIdentity & { readonly clusterId: string };
}

/** Whether the identity was written by 0.1.0a, which had no keys, or by a migration that was interrupted. */
export function needsMigration({ secret, migration, clusterId, predecessor }: Partial<NodeIdentity>): boolean {
  // Only 0.1.0a keeps `predecessor` after joining a cluster. Both fields together mean that it was started on an
  // identity that 0.1.0b had replaced.
  const wasRolledBack = clusterId !== undefined && predecessor !== undefined;
  return secret === undefined || wasRolledBack || migration === 'started';
}

/** Does nothing if the directory needs no migration, or has no readable identity of this actor. */
export async function migrateDirectory(options: MigrationOptions): Promise<void> {
  const { path, actor, disk = nodeDisk, logger, beforeCommit } = options;
  const stored = await unlessDataLoss(readIdentity(path, disk));
  if (stored?.actor !== actor) return;
  const restored = await undoFalseQuarantine(disk, path, stored);
  if (restored !== undefined) logger?.info({ path }, 'migration: restored data that 0.1.0b quarantined by mistake');
  else if (!needsMigration(stored)) return;
  const { predecessor: _, ...found } = restored ?? stored;
  const { clusterId } = found;
  if (clusterId === undefined) {
    await disk.remove(reservePath(path));
    await writeIdentity(path, unjoinedIdentity(found), disk);
    return;
  }
  let identity: MemberFolder['identity'] = { ...found, clusterId };
  const known = await KnownMembers.open(disk, path);
  if (found.migration === undefined) {
    logger?.info({ path }, 'migration: found data of release 0.1.0a; verifying it');
    const log = await dryRun({ path, disk, identity });
    await beforeCommit?.(clusterOf(identity, known, log), log);
    identity = {
      ...identity,
      format: guardFormatOf(VERSION_4),
      secret: NodeKey.generate().secret,
      migration: 'started',
    };
    await writeIdentity(path, identity, disk);
  }
  logger?.info({ path }, 'migration: upgrading the directory; earlier releases can no longer open it');
  await disk.remove(reservePath(path));
  const log = await addClusterGroup({ path, disk, identity });
  const { self, others } = clusterOf(identity, known, log);
  await known.updateMembers(clusterId, { ...self, secret: identity.secret }, { members: others, vouchers: [] });
  await writeIdentity(path, { ...identity, migration: 'finished' }, disk);
  logger?.info({ path, lastIndex: log.tail.index }, 'migration: the directory is upgraded');
}

/** The file that earlier releases used instead of the ballast. */
const reservePath = (path: string): string => join(path, 'reserve');

/** A node outside any cluster holds no events and no votes, so it can get a regular new identity. */
function unjoinedIdentity({ actor, successorOf }: NodeIdentity & { successorOf?: Predecessor }): NodeIdentity {
  const identity = { ...newIdentity(actor), format: guardFormatOf(VERSION_4) };
  if (successorOf === undefined) return identity;
  // The node was resyncing. No key is pinned for its former instance, so the members accept a new one.
  return { ...identity, predecessor: { ...successorOf, secret: NodeKey.generate().secret } };
}

async function dryRun(folder: MemberFolder): Promise<RecoveredGroup> {
  const mirror = { ...folder, path: join(folder.path, 'migration.tmp') };
  try {
    await folder.disk.remove(mirror.path);
    return await withMirror(groupsPathOf(folder.path), groupsPathOf(mirror.path), async () => {
      await addClusterGroup(mirror);
      return await withStorage(mirror, async (storage) => storage.group(DEFAULT_GROUP).recovered);
    });
  } catch (cause) {
    throw new FlotillaError(
      cause instanceof FlotillaError ? cause.code : 'INTERNAL',
      `cannot migrate ${folder.path} from release 0.1.0a: ${messageOf(cause)}. No data was changed; see ` +
        'docs/operations/upgrading.md',
      { cause },
    );
  } finally {
    await folder.disk.remove(mirror.path);
  }
}

/** Adds an empty group 0, and returns the default stream's recovered log. */
function addClusterGroup(folder: MemberFolder): Promise<RecoveredGroup> {
  return withStorage(folder, async (storage) => {
    const { recovered } = storage.group(DEFAULT_GROUP);
    const group = CLUSTER_GROUP;
    if (!storage.groups().includes(group)) {
      const incarnation = incarnationOf(folder.identity.clusterId, CLUSTER_GROUP_NAME);
      const membership = { voters: [], outgoing: [], learners: [], members: [] };
      await storage.createGroup({ group, incarnation, machine: CLUSTER_KIND.name, membership });
    }
    await storage.persist([{ group, records: [], hardState: { term: BOOTSTRAP_TERM, vote: undefined } }]);
    return recovered;
  });
}

async function withStorage<Result>(
  { path, disk, identity }: MemberFolder,
  action: (storage: LevelStorage) => Promise<Result>,
): Promise<Result> {
  const directory = { path, groupsPath: groupsPathOf(path), identity };
  const storage = await openStorage({ directory, disk, clock: systemClock, machines: MACHINES });
  try {
    return await action(storage);
  } finally {
    await storage.close();
  }
}

/**
 * Lists every node that may still be a member. An uncommitted configuration may be replaced, so earlier ones count too.
 */
function clusterOf(identity: MemberFolder['identity'], known: KnownMembers, log: RecoveredGroup): StoredCluster {
  const { clusterId, actor, instance } = identity;
  const committed = log.memberships.findLastIndex(({ index }) => index <= log.commitIndex);
  const logged = log.memberships.slice(committed).flatMap(({ membership }) => legacyMembersOf(membership));
  const recorded = known.cluster?.clusterId === clusterId ? [known.cluster.self, ...known.cluster.others] : [];
  const members = new Map([...recorded, ...logged].map((member) => [member.actor, member]));
  const self = { actor, instance, address: members.get(actor)?.address ?? '' };
  members.delete(actor);
  return { clusterId, self, others: [...members.values()] };
}
