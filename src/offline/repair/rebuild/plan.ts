import { join, resolve } from 'node:path';
import { actorId, FlotillaError, type GroupId } from '../../../base/index.ts';
import { sha256Hex } from '../../../codecs/index.ts';
import { type ExportedErasure, listedCounters } from '../../../state-machines/stream/index.ts';
import {
  groupEntriesAmong,
  groupsPathOf,
  lockDirectory,
  type NewClusterPlan,
  nodePathOf,
  readCurrentIdentity,
  removePlan,
  withExpectedFiles,
  writeIdentity,
  writePlan,
} from '../../../storage/directory/index.ts';
import { type Disk, NEWEST_GUARD_FORMAT, TwoSlotFile } from '../../../storage/disk/index.ts';
import { nodeDisk } from '../../../storage/level/index.ts';
import { type Marker, markerPath, segmentsPath } from '../../../storage/log/index.ts';
import { readHeader, segmentName, segmentSequenceOf, writeHeader } from '../../../storage/segment/index.ts';
import { requireKnownFormats } from '../../../upgrade/index.ts';
import { originalErrorOf, type StoppedNodeAddress } from '../../locked-node.ts';
import { beginNewCluster, type NewCluster, type StoppedFolder } from '../../new-cluster-membership.ts';
import { appendAncestry } from './append-ancestry.ts';
import { indexLogs, type OnIndexed } from './index-logs.ts';
import type { Inventory } from './inventory.ts';
import { installStaged, stage } from './staging.ts';

/*
 * A recovery or repair turns a node into the only member of its cluster:
 *
 * 1. Stage the replicas that must be copied or rebuilt. The node's data is still unchanged.
 * 2. Write the plan. After this, the node refuses to start until the plan is complete.
 * 3. Install the staged replicas, and keep the replaced files in `replaced-N/`.
 * 4. Write the new incarnations into the markers and segment headers.
 * 5. Append the listed erasures and an ancestry record to each stream with a new incarnation.
 * 6. Append a configuration with only this node to each log, which commits all earlier records.
 * 7. Write the cluster id into the identity.
 * 8. Write the missing checkpoints and indexes, and remove the plan.
 *
 * Steps 3 to 8 are idempotent, so an interrupted run restarts at step 3.
 */

export interface NodeOnDisk extends StoppedNodeAddress {
  /** Default: the real file system. */
  readonly disk?: Disk;
  /** @internal */
  readonly onIndexed?: OnIndexed;
}

/** Runs all steps. Returns the directory with the replaced files, if there are any. */
export async function rebuild(
  node: StoppedFolder,
  inventory: Inventory,
  cluster: NewCluster,
  {
    erasures = [],
    onIndexed,
  }: { erasures?: readonly ExportedErasure[] | undefined; onIndexed?: OnIndexed | undefined },
): Promise<string | undefined> {
  const replacedDirectory = await stage(node, inventory, cluster);
  const parents = new Map(
    inventory.streams.map(({ entry, ancestry }) => [entry.group, ancestry.lineageOf(entry.incarnation)]),
  );
  const groups = [...cluster.incarnations].map(([group, incarnation]) => {
    const parent = parents.get(group);
    if (parent === undefined || parent.incarnation === incarnation) return { group, incarnation };
    return { group, incarnation, parent: parent.incarnation, erased: listedCounters(parent, erasures).encode() };
  });
  const plan = {
    clusterId: cluster.clusterId,
    groups,
    boot: node.identity.bootCounter,
    erasuresSha256: digestOfErasures(erasures),
  };
  await writePlan(node.disk, node.path, plan);
  await completePlan(node, plan, onIndexed);
  return replacedDirectory;
}

export function digestOfErasures(erasures: readonly ExportedErasure[]): string {
  return sha256Hex(Buffer.from(JSON.stringify(erasures)));
}

export async function completePlan(
  node: StoppedFolder,
  { clusterId, groups }: NewClusterPlan,
  onIndexed?: OnIndexed,
): Promise<void> {
  await installStaged(node);
  for (const { group, incarnation } of groups) await renewIncarnation(node, group, incarnation);
  const incarnations = new Map(groups.map(({ group, incarnation }) => [group, incarnation]));
  // Drop `trackedBoot`, because the staged journal has no boot stamp to check against it.
  const { trackedBoot: __, ...untracked } = node.identity;
  await appendAncestry({ ...node, identity: untracked }, groups);
  await beginNewCluster({ ...node, identity: untracked }, { clusterId, incarnations });
  // Use the newest format: the replicas may come from survivors that activated a cluster version that this node missed.
  const { promised: _, ...identity } = { ...node.identity, clusterId, format: NEWEST_GUARD_FORMAT };
  const entries = groupEntriesAmong(await node.disk.list(groupsPathOf(node.path)));
  await writeIdentity(node.path, withExpectedFiles(identity, entries), node.disk);
  await indexLogs({ ...node, identity: { ...untracked, clusterId, format: NEWEST_GUARD_FORMAT } }, onIndexed);
  await removePlan(node.disk, node.path);
}

/**
 * Writes the new incarnation without opening the log, because after an interruption its segments have mixed
 * incarnations.
 */
async function renewIncarnation({ path, disk }: StoppedFolder, group: GroupId, incarnation: string): Promise<void> {
  const folder = join(groupsPathOf(path), String(group));
  const marker = await TwoSlotFile.open<Marker>(disk, markerPath(folder));
  await marker.writeBoth({ ...marker.current, incarnation }).finally(() => marker.close());
  // A crash during a snapshot or a segment repair leaves extra `segments*` directories, which startup may install.
  const paths = (await disk.list(folder)).map((name) => join(folder, name));
  for (const segments of paths.filter((each) => each.startsWith(segmentsPath(folder)))) {
    for (const sequence of (await disk.list(segments)).flatMap((name) => segmentSequenceOf(name) ?? [])) {
      const segment = join(segments, segmentName(sequence));
      const header = await readHeader(disk, segment, group, sequence);
      if (header !== undefined && header.incarnation !== incarnation)
        await writeHeader(disk, segment, { ...header, incarnation });
    }
  }
}

/** A node that quarantined all its data and is waiting to rejoin counts as a member of its former cluster. */
export async function memberFolder({ dataDir, actor, disk = nodeDisk }: NodeOnDisk): Promise<StoppedFolder> {
  const path = nodePathOf(resolve(dataDir), actorId(actor));
  const stored = await readCurrentIdentity(path, disk);
  const clusterId = stored?.clusterId ?? stored?.predecessor?.clusterId;
  if (stored === undefined || clusterId === undefined)
    throw unchangedError(`${path} does not contain a cluster member's data; check --data-dir and --actor-id`);
  if (stored.actor !== actor)
    throw unchangedError(`${path} is not the folder of actor ${actor}: was it copied or renamed?`);
  const { predecessor: _, ...identity } = stored;
  return { path, disk, identity: stored.clusterId === undefined ? { ...identity, clusterId } : stored };
}

export async function withLockedMember<Result>(
  options: NodeOnDisk,
  action: (folder: StoppedFolder) => Promise<Result>,
): Promise<Result> {
  const { path } = await memberFolder(options);
  await using lock = await lockDirectory(join(path, 'lock'));
  if (lock === undefined)
    throw unchangedError(`actor ${options.actor} is running on ${options.dataDir}: stop it before recovery`);
  await requireKnownFormats(path);
  // The node may have changed its identity before it released the lock.
  return await action(await memberFolder(options)).catch((error: unknown) => Promise.reject(originalErrorOf(error)));
}

export function unchangedError(why: string): FlotillaError {
  return new FlotillaError('INVALID_ARGUMENT', `${why}. Nothing was changed`);
}
