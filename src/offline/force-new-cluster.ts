import { randomBytes } from 'node:crypto';
import { join, resolve } from 'node:path';
import { actorId, FlotillaError, type GroupId, type Member } from '../base/index.js';
import { CLUSTER_GROUP, CLUSTER_GROUP_NAME } from '../cluster/index.js';
import { DEFAULT_STREAM } from '../event/index.js';
import { type CatalogueEntry, streamOf } from '../machine/cluster/index.js';
import { STREAM_KIND } from '../machine/stream/index.js';
import { legacyMembersOf, migrateDirectory, needsMigration, requireKnownFormats } from '../migrate/index.js';
import { isOnlyVoter } from '../raft/index.js';
import type { RecoveredGroup } from '../raft-group/index.js';
import {
  groupsPathOf,
  type NewClusterPlan,
  nodePathOf,
  readIdentity,
  readPlan,
  removePlan,
  writeIdentity,
  writePlan,
} from '../storage/directory/index.js';
import type { Disk } from '../storage/disk/index.js';
import { lockDirectory, nodeDisk, withMirror } from '../storage/level/index.js';
import { segmentsPath } from '../storage/log/index.js';
import { readHeader, segmentName, segmentSequenceOf, writeHeader } from '../storage/segment/index.js';
import { DEFAULT_GROUP, incarnationOf } from '../stream/index.js';
import { type StoppedNodeAddress, withHeldNode } from './held-node.js';
import {
  beginNewCluster,
  clusterStateIn,
  isMember,
  latestOf,
  openFolder,
  type StoppedFolder,
} from './new-cluster-membership.js';

/*
 * A node that has lost the majority of its cluster for good becomes the only
 * member of a new one:
 *
 * 1. the plan is made durable beside the identity: before it nothing has
 *    changed, after it a start is refused until all of it is carried out;
 * 2. every segment's header gets the new incarnation, one after the other:
 *    meanwhile the log can't be opened;
 * 3. a membership of this node alone is appended, in a term of its own. What
 *    stands before it counts as committed from then on, because nobody is left
 *    to say otherwise;
 * 4. the identity names the new cluster, which no former member belongs to;
 * 5. the plan goes.
 *
 * Each step finds what is done of it already, so whoever is interrupted begins
 * again from step 2.
 */

/** A surviving node's data and the members that recovery would remove. */
export interface Survivor {
  readonly actorId: number;
  readonly directory: string;
  readonly clusterId: string;
  /** The other members, as far as this node knows. */
  readonly others: readonly { readonly actorId: number; readonly address: string }[];
  /** Undefined after an interrupted recovery, when some logs already belong to the new cluster. */
  readonly streams: readonly SurvivingStream[] | undefined;
  /** Streams that recovery loses because this node has no replica. Unknown once recovery has started. */
  readonly lostStreams: readonly LostStream[];
}

export interface LostStream {
  readonly stream: string;
  /** The members assigned a replica. */
  readonly actorIds: readonly number[];
}

export interface SurvivingStream {
  readonly stream: string;
  readonly incarnation: string;
  /** The most up-to-date survivor has the highest last term or, in a tie, the highest last index. */
  readonly lastTerm: number;
  readonly lastIndex: number;
  /** The last index known to be committed. Later entries may also be committed. */
  readonly commitIndex: number;
  /** Counter of the last event, 0 for none. */
  readonly lastCounter: number;
  readonly voters: readonly number[];
  /** @deprecated Use {@link Survivor.others}. */
  readonly others: Survivor['others'];
}

export interface SurvivorOptions extends StoppedNodeAddress {
  /** Default: {@link nodeDisk}. */
  readonly disk?: Disk;
}

/**
 * Previews a recovery without changing anything, using the same checks as startup. Rejects with INVALID_ARGUMENT if the
 * node is missing or running.
 *
 * @example
 * const { streams, lostStreams } = await inspectSurvivor({ dataDir: './data', actor: 1 });
 */
export async function inspectSurvivor(options: SurvivorOptions): Promise<Survivor> {
  await survivorFolder(options);
  return await withHeldNode(options, async ({ scratchPath }) => {
    const folder = await survivorFolder(options);
    if ((await readPlan(folder.disk, folder.path)) !== undefined) return survivorOf(folder, undefined);
    const held = await withMirror(groupsPathOf(folder.path), groupsPathOf(scratchPath), () =>
      heldBy({ ...folder, path: scratchPath }),
    );
    return survivorOf(folder, held);
  });
}

/**
 * Makes a stopped node the only member of a new cluster, keeping all its events, and returns its new state. Rejects
 * with INVALID_ARGUMENT, without changes, if recovery does not apply to the node. An interrupted recovery resumes with
 * its original cluster id.
 *
 * @example
 * await recoverSurvivor({ dataDir: './data', actor: 1 });
 */
export async function recoverSurvivor(
  options: SurvivorOptions,
  newClusterId = randomBytes(16).toString('hex'),
): Promise<Survivor> {
  return await withStoppedNode(options, async (found) => {
    const { path, disk } = found;
    await requireKnownFormats(path);
    const begun = await readPlan(disk, path);
    if (begun !== undefined && needsMigration(found.identity))
      throw refused(`release a8c31cb began the recovery of ${path}: finish it with that release`);
    await migrateDirectory({
      path,
      disk,
      actor: found.identity.actor,
      beforeCommit: async (_cluster, log) => requireRecoverable(found, new Map([[DEFAULT_GROUP, log]])),
    });
    const folder = await survivorFolder(options);
    const { plan, lostStreams } = begun ? { plan: begun, lostStreams: [] } : await begin(folder, newClusterId);
    const { clusterId, groups } = plan;
    for (const { group, incarnation } of groups) await renewIncarnation(folder, group, incarnation);
    const incarnations = new Map(groups.map(({ group, incarnation }) => [group, incarnation]));
    await beginNewCluster(folder, { clusterId, incarnations });
    const { promised: _, ...identity } = { ...folder.identity, clusterId };
    await writeIdentity(path, identity, disk);
    await removePlan(disk, path);
    const recovered = { path, identity, disk };
    return { ...survivorOf(recovered, await heldBy(recovered)), lostStreams };
  });
}

async function begin(
  folder: StoppedFolder,
  clusterId: string,
): Promise<{ plan: NewClusterPlan; lostStreams: LostStream[] }> {
  const { path, disk } = folder;
  const held = await heldBy(folder);
  const { logs, streams } = held;
  requireRecoverable(folder, logs);
  const groups = [...logs.keys()].map((group) => ({
    group,
    incarnation: incarnationOf(clusterId, group === CLUSTER_GROUP ? CLUSTER_GROUP_NAME : nameOf(group, streams)),
  }));
  const plan = { clusterId, groups };
  await writePlan(disk, path, plan);
  return { plan, lostStreams: lostWith(held) };
}

function requireRecoverable({ path, identity }: StoppedFolder, all: Held['logs']): void {
  const logs = new Map(all);
  // Group 0 of a migrated node stays empty until a majority has started.
  if (identity.migration !== undefined && logs.get(CLUSTER_GROUP)?.tail.index === 0) logs.delete(CLUSTER_GROUP);
  const memberships = [...logs.values()].map((log) => latestOf(log.memberships));
  // Other streams may have been on their way to this node, or away from it.
  const everywhere = [CLUSTER_GROUP, DEFAULT_GROUP].flatMap((group) => logs.get(group) ?? []);
  if (!everywhere.every((log) => isMember(latestOf(log.memberships), identity)))
    throw refused(`${path} is not a cluster member according to its log; recover another surviving node`);
  if (memberships.every((membership) => isOnlyVoter(membership, identity.actor)))
    throw refused(`${path} does not need recovery because it can run without other members; start it normally`);
}

async function survivorFolder({ dataDir, actor, disk = nodeDisk }: SurvivorOptions): Promise<StoppedFolder> {
  const path = nodePathOf(resolve(dataDir), actorId(actor));
  const identity = await readIdentity(path, disk);
  if (identity?.clusterId === undefined)
    throw refused(`${path} does not contain a cluster member's data; check --data-dir and --actor-id`);
  if (identity.actor !== actor) throw refused(`${path} is not the folder of actor ${actor}: was it copied or renamed?`);
  return { path, identity, disk };
}

async function withStoppedNode<Result>(
  options: SurvivorOptions,
  action: (folder: StoppedFolder) => Promise<Result>,
): Promise<Result> {
  const { path } = await survivorFolder(options);
  const lock = await lockDirectory(join(path, 'lock'));
  if (lock === undefined)
    throw refused(`actor ${options.actor} is running on ${options.dataDir}: stop it before recovery`);
  try {
    // The node may have changed its identity before it released the lock.
    return await action(await survivorFolder(options));
  } finally {
    await lock.release();
  }
}

interface Held {
  readonly logs: ReadonlyMap<GroupId, RecoveredGroup>;
  /** As far as they are known; this node among them. */
  readonly members: readonly Member[];
  /** The catalogue of the cluster. */
  readonly streams: readonly CatalogueEntry[];
}

/**
 * The catalogue lacks the first stream until the cluster has a leader, and those that were deleted while the node was
 * down.
 */
function nameOf(group: GroupId, streams: readonly CatalogueEntry[]): string {
  return streamOf({ streams }, group)?.name ?? (group === DEFAULT_GROUP ? DEFAULT_STREAM : `group ${group}`);
}

async function heldBy(folder: StoppedFolder): Promise<Held> {
  const storage = await openFolder(folder);
  const logs = new Map(storage.groups().map((group) => [group, storage.group(group).recovered]));
  const nothing = { members: [], streams: [] };
  const state = logs.has(CLUSTER_GROUP) ? await clusterStateIn(storage.group(CLUSTER_GROUP)) : nothing;
  await storage.close();
  const stream = logs.get(DEFAULT_GROUP);
  const isLegacy = state.members.length === 0 && stream !== undefined;
  return {
    logs,
    members: isLegacy ? legacyMembersOf(latestOf(stream.memberships)) : state.members,
    streams: state.streams,
  };
}

/** Without opening the log: where this was interrupted, its segments are of two incarnations. */
async function renewIncarnation({ path, disk }: StoppedFolder, group: GroupId, incarnation: string): Promise<void> {
  const segments = segmentsPath(join(groupsPathOf(path), String(group)));
  for (const name of await disk.list(segments)) {
    const sequence = segmentSequenceOf(name);
    if (sequence === undefined) continue;
    const segment = join(segments, segmentName(sequence));
    const header = await readHeader(disk, segment, group, sequence);
    if (header !== undefined && header.incarnation !== incarnation)
      await writeHeader(disk, segment, { ...header, incarnation });
  }
}

function survivorOf({ path, identity }: StoppedFolder, held: Held | undefined): Survivor {
  const streams = [...(held?.logs ?? [])].filter(([, { machine }]) => machine === STREAM_KIND.name);
  const others = (held?.members ?? [])
    .filter(({ actor }) => actor !== identity.actor)
    .map(({ actor, address }) => ({ actorId: actor, address }));
  return {
    actorId: identity.actor,
    directory: path,
    clusterId: identity.clusterId ?? '',
    others,
    streams:
      held &&
      streams.map(([group, { tail, commitIndex, incarnation, memberships }]) => ({
        stream: nameOf(group, held.streams),
        incarnation,
        lastTerm: tail.term,
        lastIndex: tail.index,
        commitIndex,
        lastCounter: tail.nextCounter - 1,
        voters: latestOf(memberships).voters,
        others,
      })),
    lostStreams: held === undefined ? [] : lostWith(held),
  };
}

function lostWith({ logs, streams }: Held): LostStream[] {
  return streams
    .filter(({ group }) => !logs.has(group))
    .map(({ name, placement }) => ({ stream: name, actorIds: placement?.replicas ?? [] }));
}

function refused(why: string): FlotillaError {
  return new FlotillaError('INVALID_ARGUMENT', `${why}. Nothing was changed`);
}
