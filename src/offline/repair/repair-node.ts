import { randomBytes } from 'node:crypto';
import { CLUSTER_GROUP, CLUSTER_GROUP_NAME } from '../../cluster/index.ts';
import { readKnownMembers, readPlan } from '../../storage/directory/index.ts';
import { unlessDataLoss } from '../../storage/disk/index.ts';
import { DEFAULT_GROUP, incarnationOf } from '../../stream/index.ts';
import { needsMigration } from '../../upgrade/index.ts';
import { withLockedNode } from '../locked-node.ts';
import type { NewCluster, StoppedFolder } from '../new-cluster-membership.ts';
import { type Inventory, type InventoryStream, takeInventory } from './rebuild/inventory.ts';
import {
  completePlan,
  memberFolder,
  type NodeOnDisk,
  rebuild,
  unchangedError,
  withLockedMember,
} from './rebuild/plan.ts';
import { withSources } from './salvage/replica-folder.ts';
import { isLossless, type StreamLoss } from './salvage/stream-loss.ts';

export interface RepairOptions extends NodeOnDisk {
  /** Additional paths to search for the node's data, such as quarantine directories that were moved elsewhere. */
  readonly from?: readonly string[] | undefined;
  /** Report what a repair would do without changing anything. */
  readonly dryRun?: boolean | undefined;
}

export interface Repair {
  readonly directory: string;
  /** The state before this call. After an interruption, the streams are no longer listed. */
  readonly found: 'intact' | 'corrupt' | 'interrupted';
  /** The affected streams. Each gets a new incarnation. */
  readonly streams: readonly { readonly stream: string; readonly lastCounter: number; readonly loss: StreamLoss }[];
  /** Streams with no remaining data. The repair deletes them. */
  readonly lostStreams: readonly string[];
  /** False if changes to the list of streams or to the accounts may be lost. */
  readonly isCatalogueComplete: boolean;
  /** Holds the files that the repair replaced. */
  readonly replacedDirectory?: string | undefined;
}

/**
 * Rebuilds the corrupt streams, journal or catalogue of a stopped single node from their readable parts. Events keep
 * their ids. Rejects with INVALID_ARGUMENT if the node is running or its cluster has other members.
 *
 * @example
 * const { streams } = await repairNode({ dataDir: './data', actor: 1, dryRun: true });
 */
export function repairNode(options: RepairOptions): Promise<Repair> {
  if (options.dryRun === true) return withLockedNode(options, async () => repair(await memberFolder(options), options));
  return withLockedMember(options, (node) => repair(node, options));
}

async function repair(node: StoppedFolder, { from, dryRun = false, onIndexed }: RepairOptions): Promise<Repair> {
  const { path: directory, disk, identity } = node;
  if (needsMigration(identity))
    throw unchangedError(
      `${directory} has the format of release 0.1.0a: run "flotilla salvage --backup" and restore that`,
    );
  const begun = await readPlan(disk, directory);
  if (begun !== undefined) {
    if (!dryRun) await completePlan(node, begun, onIndexed);
    return { directory, found: 'interrupted', streams: [], lostStreams: [], isCatalogueComplete: true };
  }
  return await withSources(directory, { from, includesSiblings: false }, async (sources) => {
    const inventory = await takeInventory(node, sources);
    await requireSingleNode(node, inventory);
    const { lostStreams, isCatalogueInPlace, areSharedFilesIntact, survey } = inventory;
    const affected = inventory.streams.filter(isAffected);
    const isIntact = affected.length + lostStreams.length === 0 && isCatalogueInPlace && areSharedFilesIntact;
    const report: Repair = {
      directory,
      found: isIntact ? 'intact' : 'corrupt',
      streams: affected.map(({ entry, lastCounter, loss }) => ({ stream: entry.name, lastCounter, loss })),
      lostStreams: lostStreams.map(({ stream }) => stream),
      isCatalogueComplete: survey.isComplete,
    };
    if (dryRun || isIntact) return report;
    // No record kind changes a stream's incarnation, so the catalogue is always rebuilt.
    const replacedDirectory = await rebuild(node, { ...inventory, isCatalogueInPlace: false }, renewed(inventory), {
      onIndexed,
    });
    return { ...report, replacedDirectory };
  });
}

function isAffected({ isInPlace, loss }: InventoryStream): boolean {
  return !isInPlace || !isLossless(loss);
}

/** Joining nodes derive the incarnation of `default` from the cluster id, so the two can only change together. */
function renewed({ sources, streams }: Inventory): NewCluster {
  const seed = randomBytes(16).toString('hex');
  const renewsDefault = streams.some((stream) => stream.entry.group === DEFAULT_GROUP && isAffected(stream));
  const clusterId = renewsDefault ? seed : (sources.clusterId ?? seed);
  const incarnations = new Map([[CLUSTER_GROUP, incarnationOf(clusterId, CLUSTER_GROUP_NAME)]]);
  for (const stream of streams) {
    const { group, name, incarnation } = stream.entry;
    incarnations.set(group, isAffected(stream) ? incarnationOf(seed, name) : incarnation);
  }
  return { clusterId, incarnations };
}

async function requireSingleNode(
  { path, disk, identity }: StoppedFolder,
  { survey, streams }: Inventory,
): Promise<void> {
  const known = await unlessDataLoss(readKnownMembers(disk, path));
  const instances = [
    ...(known !== undefined && known.clusterId === identity.clusterId ? known.others : []),
    ...(survey.log?.best.membership?.members ?? []),
    ...streams.flatMap(({ membership, isInPlace }) => (isInPlace ? (membership?.members ?? []) : [])),
  ];
  if (instances.every(({ instance }) => instance === identity.instance)) return;
  throw unchangedError(
    `${path} belongs to a cluster with other members. Start it, and it repairs itself from them; ` +
      'if a majority is lost, run "flotilla cluster recover"',
  );
}
