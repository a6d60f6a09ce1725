import { join } from 'node:path';
import { type GroupId, LIMITS, logIndex, present, term } from '../../../base/index.ts';
import { CLUSTER_GROUP } from '../../../cluster/index.ts';
import { EMPTY_LOG_TAIL, type LogRecord } from '../../../codecs/index.ts';
import { CLUSTER_KIND, type ClusterState, UNPINNED } from '../../../state-machines/cluster/index.ts';
import { STREAM_KIND } from '../../../state-machines/stream/index.ts';
import {
  groupIdsAmong,
  groupsPathOf,
  numericSuffixes,
  recoveryStagingPathOf,
} from '../../../storage/directory/index.ts';
import { readCheckedFile, replaceCheckedFile } from '../../../storage/disk/index.ts';
import type { LevelStorage } from '../../../storage/index.ts';
import { pathExists } from '../../../storage/level/index.ts';
import { writeJournal } from '../../../storage/log/index.ts';
import {
  foundingOf,
  type NewCluster,
  openFolder,
  type StoppedFolder,
  singleMemberConfiguration,
} from '../../new-cluster-membership.ts';
import type { SalvagedLog } from '../salvage/salvaged-log.ts';
import { checkpointOf } from '../salvage/stream-loss.ts';
import { clusterMachineAt, logOf } from '../salvage/survey.ts';
import type { Inventory } from './inventory.ts';

const REPLACED_PREFIX = 'replaced-';

const swapPathOf = (nodePath: string): string => join(recoveryStagingPathOf(nodePath), 'swap');

/** The entries of `groups/` that must move to `folder` before the staged ones replace them. */
interface Swap {
  readonly names: readonly string[];
  readonly folder: string;
}

/**
 * Builds the replicas that cannot stay in place, and a journal for the others, in a staging directory. Returns the
 * directory that will receive the replaced files, or undefined if nothing needs replacing.
 */
export async function stage(
  node: StoppedFolder,
  inventory: Inventory,
  cluster: NewCluster,
): Promise<string | undefined> {
  const { path, disk } = node;
  const { home, streams, isCatalogueInPlace, areSharedFilesIntact } = inventory;
  const staging = recoveryStagingPathOf(path);
  await disk.remove(staging);
  const kept = new Set(streams.filter(({ isInPlace }) => isInPlace).map(({ entry }) => entry.group));
  if (isCatalogueInPlace) kept.add(CLUSTER_GROUP);
  const names = home.names.filter((name) => !groupIdsAmong([name.replace(/\.held$/, '')]).some((id) => kept.has(id)));
  const hasStrays = names.some((name) => /^\d+(\.held|\.quarantined)?$/.test(name));
  if (kept.size === streams.length + 1 && areSharedFilesIntact && !hasStrays) return undefined;
  await disk.makeDirectory(staging);
  await disk.makeDirectory(groupsPathOf(staging));
  await buildReplicas({ ...node, path: staging }, inventory, cluster);
  const journaled = [...kept].map((id) => [id, home.journaled.get(id)?.map(({ record }) => record) ?? []] as const);
  await writeJournal(disk, groupsPathOf(staging), new Map(journaled));
  const number = (numericSuffixes(REPLACED_PREFIX, await disk.list(path)).at(-1) ?? 0) + 1;
  const swap: Swap = { names, folder: `${REPLACED_PREFIX}${number}` };
  await replaceCheckedFile(disk, swapPathOf(path), swap);
  await disk.syncDirectory(path);
  return join(path, swap.folder);
}

/** Moves the staged files into place. After a crash, it continues where it stopped. */
export async function installStaged({ path, disk }: StoppedFolder): Promise<void> {
  const staging = recoveryStagingPathOf(path);
  const groups = groupsPathOf(path);
  const move = async (from: string, to: string, names: readonly string[]): Promise<void> => {
    for (const folder of [from, to]) if (!(await pathExists(folder))) await disk.makeDirectory(folder);
    await disk.syncDirectory(path);
    for (const name of names)
      if (await pathExists(join(from, name))) await disk.rename(join(from, name), join(to, name));
    for (const folder of [to, from]) await disk.syncDirectory(folder);
  };
  const swap = await readCheckedFile<Swap>(disk, swapPathOf(path));
  if (swap !== undefined) {
    await move(groups, join(path, swap.folder), swap.names);
    await disk.remove(swapPathOf(path));
    await disk.syncDirectory(staging);
  }
  const staged = groupsPathOf(staging);
  if (await pathExists(staged)) await move(staged, groups, await disk.list(staged));
  await disk.remove(staging);
}

async function buildReplicas(staging: StoppedFolder, inventory: Inventory, cluster: NewCluster): Promise<void> {
  await using storage = await openFolder(staging);
  if (!inventory.isCatalogueInPlace) await buildCatalogue(storage, staging, inventory, cluster);
  for (const { entry } of inventory.streams.filter(({ isInPlace }) => !isInPlace)) {
    const { group } = entry;
    const incarnation = present(cluster.incarnations.get(group), 'the stream has no incarnation');
    const membership = { voters: [], outgoing: [], learners: [], members: [] };
    await storage.createGroup({ group, incarnation, machine: STREAM_KIND.name, membership });
    const log = await logOf(inventory.sources, group, entry.incarnation);
    if (log !== undefined) await copyLog(storage, group, incarnation, log);
  }
}

async function copyLog(storage: LevelStorage, group: GroupId, incarnation: string, log: SalvagedLog): Promise<void> {
  const snapshot = log.start.before.index > 0 ? { snapshot: checkpointOf(log, incarnation) } : {};
  await storage.persist([
    { group, records: [], hardState: { term: log.best.last.term, vote: undefined }, ...snapshot },
  ]);
  const records: LogRecord[] = [];
  let bytes = 0;
  for await (const { record } of log.records()) {
    records.push(record);
    bytes += record.bytes.byteLength;
    if (bytes < LIMITS.writeGroupBytes) continue;
    await storage.persist([{ group, records: records.splice(0) }]);
    bytes = 0;
  }
  await storage.persist([{ group, records }]);
}

/** Only the state of group 0 matters, not its history, so it is rebuilt from a snapshot. */
async function buildCatalogue(
  storage: LevelStorage,
  { identity }: StoppedFolder,
  { survey }: Inventory,
  cluster: NewCluster,
): Promise<void> {
  const group = CLUSTER_GROUP;
  const incarnation = present(cluster.incarnations.get(group), 'group 0 has no incarnation');
  const last = survey.log?.best.last ?? EMPTY_LOG_TAIL;
  const before = { ...EMPTY_LOG_TAIL, index: logIndex(last.index + 1), term: term(last.term + 1) };
  const state: ClusterState = {
    ...(identity.migration !== undefined && { isMigrated: true, migratedKeys: { [identity.instance]: UNPINNED } }),
    ...survey.state,
    ...foundingOf(survey.state, identity, cluster),
    vouchers: [],
  };
  const membership = singleMemberConfiguration(identity);
  const origin = { incarnation, before, membership, membershipIndex: before.index };
  const snapshot = { ...origin, state: clusterMachineAt(before.index, state).encode() };
  await storage.createGroup({ group, incarnation, machine: CLUSTER_KIND.name, membership });
  await storage.persist([{ group, records: [], hardState: { term: before.term, vote: undefined }, snapshot }]);
}
