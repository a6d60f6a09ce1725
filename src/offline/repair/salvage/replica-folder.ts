import { realpath } from 'node:fs/promises';
import { basename, dirname, resolve } from 'node:path';
import { type GroupId, invalidArgument } from '../../../base/index.ts';
import {
  actorsIn,
  groupIdsAmong,
  groupsPathOf,
  listQuarantineDirectories,
  readCurrentIdentity,
  readIdentity,
} from '../../../storage/directory/index.ts';
import { unlessDataLoss } from '../../../storage/disk/index.ts';
import { nodeDisk, pathExists } from '../../../storage/level/index.ts';
import { readJournal, salvageJournal } from '../../../storage/log/index.ts';
import { withLockedNode } from '../../locked-node.ts';
import { examineRecord, type FoundRecord } from './found-records.ts';

/** A directory of replicas with their journal: a node's `groups/`, or one of its `damaged-N/`. */
export interface ReplicaFolder {
  readonly path: string;
  readonly names: readonly string[];
  readonly journaled: ReadonlyMap<GroupId, readonly FoundRecord[]>;
  /** With `corrupt`, all affected records are known. With `incomplete`, any Raft group may have lost records. */
  readonly journal: 'intact' | 'corrupt' | 'incomplete';
}

/** The directories to search for replicas. The first is the target node's `groups/`. */
export interface Sources {
  readonly clusterId: string | undefined;
  readonly folders: readonly ReplicaFolder[];
}

export async function openReplicaFolder(path: string): Promise<ReplicaFolder> {
  const names = (await pathExists(path)) ? await nodeDisk.list(path) : [];
  const journaled = new Map<GroupId, FoundRecord[]>();
  const isCurrent = path === groupsPathOf(dirname(path));
  const boots = isCurrent ? await unlessDataLoss(readCurrentIdentity(dirname(path))) : undefined;
  const intact = await unlessDataLoss(readJournal(nodeDisk, path, boots));
  for (const [group, records] of intact ?? [])
    journaled.set(
      group,
      records.map((record) => ({ record, isIntact: true })),
    );
  if (intact !== undefined) return { path, names, journaled, journal: 'intact' };
  let { frames, isComplete } = await salvageJournal(nodeDisk, path, boots);
  for (const { entries, isIntact } of frames) {
    const found = entries.map(({ bytes }) => examineRecord(bytes));
    // Unless a corrupt record explains the frame's checksum mismatch, one of its Raft group ids may be wrong.
    const areIdsTrusted = isIntact || found.some((each) => each?.isIntact !== true);
    if (!areIdsTrusted || (!isIntact && found.includes(undefined))) isComplete = false;
    for (const [at, { group, bytes }] of entries.entries()) {
      const records = bytes.byteLength === 0 ? [] : (journaled.get(group) ?? []);
      const each = found[at];
      if (each !== undefined && (areIdsTrusted || each.record.previousChecksum === records.at(-1)?.record.checksum))
        records.push(each);
      journaled.set(group, records);
    }
  }
  return { path, names, journaled, journal: isComplete ? 'corrupt' : 'incomplete' };
}

/**
 * Runs `action` on the current and quarantined replicas of a node, of other cluster members in the same data directory,
 * and of the paths in `from`. The caller must hold the first node's lock. This function locks the others.
 */
export async function withSources<Result>(
  nodePath: string,
  {
    from = [],
    includesSiblings,
  }: { readonly from?: readonly string[] | undefined; readonly includesSiblings: boolean },
  action: (sources: Sources) => Promise<Result>,
): Promise<Result> {
  const clusterId = await clusterIdOf(nodePath);
  const nodes = new Map([[await realpath(nodePath), nodePath]]);
  const add = async (path: string): Promise<void> => {
    const real = await realpath(path);
    nodes.getOrInsert(real, path);
  };
  for (const path of includesSiblings ? await nodePathsIn(dirname(nodePath)) : [])
    if (!(await isForeign(path, clusterId))) await add(path);
  const moved: string[] = [];
  for (const given of from.map((path) => resolve(path))) {
    if (!(await pathExists(given))) throw invalidArgument(`from: ${given} does not exist`);
    const paths = /^node-\d+$/.test(basename(given)) ? [given] : await nodePathsIn(given);
    if (paths.length === 0) moved.push(await requireReplicas(given));
    for (const path of paths) {
      if (await isForeign(path, clusterId))
        throw invalidArgument(`from: ${path} and ${nodePath} belong to different clusters`);
      await add(path);
    }
  }
  return await withLockedNodes([...nodes.values()].slice(1), async () => {
    const paths = [...nodes.values()].map(groupsPathOf);
    for (const node of nodes.values())
      paths.push(...(await listQuarantineDirectories(node)).map(({ path }) => path).reverse());
    const folders: ReplicaFolder[] = [];
    for (const path of new Set([...paths, ...moved])) folders.push(await openReplicaFolder(path));
    return await action({ clusterId, folders });
  });
}

async function requireReplicas(path: string): Promise<string> {
  if (groupIdsAmong(await nodeDisk.list(path)).length > 0) return path;
  throw invalidArgument(`from: ${path} is not a data directory, a node-N folder or a folder of quarantined replicas`);
}

async function nodePathsIn(dataDir: string): Promise<string[]> {
  return (await actorsIn(dataDir)).map((actor) => resolve(dataDir, `node-${actor}`));
}

async function isForeign(nodePath: string, clusterId: string | undefined): Promise<boolean> {
  const own = await clusterIdOf(nodePath);
  return own !== undefined && clusterId !== undefined && own !== clusterId;
}

async function clusterIdOf(nodePath: string): Promise<string | undefined> {
  const identity = await unlessDataLoss(readIdentity(nodePath));
  return identity?.clusterId ?? identity?.predecessor?.clusterId;
}

function withLockedNodes<Result>([path, ...others]: readonly string[], action: () => Promise<Result>): Promise<Result> {
  if (path === undefined) return action();
  const node = { dataDir: dirname(path), actor: Number(basename(path).slice('node-'.length)) };
  return withLockedNode(node, () => withLockedNodes(others, action));
}
