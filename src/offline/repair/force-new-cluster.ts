import { randomBytes } from 'node:crypto';
import { CLUSTER_GROUP, CLUSTER_GROUP_NAME } from '../../cluster/index.ts';
import type { Membership } from '../../codecs/index.ts';
import { isOnlyVoter } from '../../raft/index.ts';
import { countUnusedErasures, type ExportedErasure, lastUnsearched } from '../../state-machines/stream/index.ts';
import { groupsPathOf, readPlan, readRestoreNotes, writeRestoreNotes } from '../../storage/directory/index.ts';
import { DEFAULT_GROUP, incarnationOf } from '../../stream/index.ts';
import { legacyMembersOf, migrateDirectory, needsMigration } from '../../upgrade/index.ts';
import { withLockedNode } from '../locked-node.ts';
import { isMember, latestOf, type StoppedFolder } from '../new-cluster-membership.ts';
import { type Inventory, type LostStream, takeInventory } from './rebuild/inventory.ts';
import {
  completePlan,
  digestOfErasures,
  memberFolder,
  type NodeOnDisk,
  rebuild,
  unchangedError,
  withLockedMember,
} from './rebuild/plan.ts';
import { openReplicaFolder, withSources } from './salvage/replica-folder.ts';
import type { StreamLoss } from './salvage/stream-loss.ts';

/** A surviving node's data and the members that recovery would remove. */
export interface Survivor {
  readonly actorId: number;
  readonly directory: string;
  readonly clusterId: string;
  /** The other members that this node knows of. */
  readonly others: readonly { readonly actorId: number; readonly address: string }[];
  /** Undefined after an interrupted recovery, when some logs already belong to the new cluster. */
  readonly streams: readonly SurvivingStream[] | undefined;
  /** Streams that recovery loses because no survivor has a replica. Unknown once recovery has started. */
  readonly lostStreams: readonly LostStream[];
  /** False if changes to the list of streams or to the accounts are unreadable on every survivor. */
  readonly isCatalogueComplete: boolean;
  /** Holds the files of this node that the recovery replaced. */
  readonly replacedDirectory?: string | undefined;
  /** The number of entries in `erasures` that belong to none of the streams. Absent if there are none. */
  readonly unusedErasures?: number;
  /** Each is a sentence with a remedy. Absent if there are none. */
  readonly warnings?: readonly string[];
}

export interface SurvivingStream {
  readonly stream: string;
  readonly incarnation: string;
  /** The directory of the most up-to-date replica. */
  readonly source: string;
  /** The data that is corrupt in that replica and in all others. */
  readonly loss: StreamLoss;
  /** The most up-to-date replica has the highest last term or, in a tie, the highest last index. */
  readonly lastTerm: number;
  readonly lastIndex: number;
  /** The last index known to be committed. Later entries may also be committed. */
  readonly commitIndex: number;
  /** The counter of the last event, or 0 if there is none. */
  readonly lastCounter: number;
  readonly voters: readonly number[];
}

export interface SurvivorOptions extends NodeOnDisk {
  /** The data directories of additional survivors. Nodes in `dataDir` are always included. */
  readonly from?: readonly string[] | undefined;
  /** Erasures that the survivors may have missed. The node hides their events from its start, and then purges them. */
  readonly erasures?: readonly ExportedErasure[] | undefined;
}

/**
 * Previews a recovery without changing anything. Rejects with INVALID_ARGUMENT if the node is missing or a survivor is
 * running.
 *
 * @example
 * const { streams, lostStreams } = await inspectSurvivor({ dataDir: './data', actor: 1 });
 */
export async function inspectSurvivor(options: SurvivorOptions): Promise<Survivor> {
  await memberFolder(options);
  return await withLockedNode(options, async () => {
    const node = await memberFolder(options);
    if ((await readPlan(node.disk, node.path)) !== undefined) return survivorOf(node, undefined);
    return await withSources(node.path, { from: options.from, includesSiblings: true }, async (sources) => {
      const inventory = await takeInventory(node, sources);
      return { ...survivorOf(node, inventory), ...checkInventory(inventory, options) };
    });
  });
}

/**
 * Makes a stopped node the only member of a new cluster, and returns its new state. Each stream continues from its most
 * up-to-date replica on any survivor, including quarantined ones. Rejects with INVALID_ARGUMENT, without changes, if
 * recovery does not apply to the node. An interrupted recovery resumes with its original cluster id.
 *
 * @example
 * await recoverSurvivor({ dataDir: './data', actor: 1, from: ['/mnt/node2'] });
 */
export async function recoverSurvivor(
  options: SurvivorOptions,
  newClusterId = randomBytes(16).toString('hex'),
): Promise<Survivor> {
  return await withLockedMember(options, async (found) => {
    const { path, disk, identity } = found;
    const begun = await readPlan(disk, path);
    if (begun !== undefined) {
      if (needsMigration(identity))
        throw unchangedError(`release 0.1.0a began the recovery of ${path}: finish it with that release`);
      if (options.erasures !== undefined && begun.erasuresSha256 !== digestOfErasures(options.erasures))
        throw unchangedError(
          'erasures: the interrupted recovery began without this list; finish it without the option, and then run ' +
            '"flotilla erasures apply" against the running node',
        );
      await completePlan(found, begun, options.onIndexed);
      return await verifyRecovered(options);
    }
    const search = { from: options.from, includesSiblings: true };
    await migrateDirectory({
      path,
      disk,
      actor: identity.actor,
      beforeCommit: (_cluster, { memberships }) =>
        withSources(path, search, async () => requireRecoverable(found, [latestOf(memberships)], [])),
    });
    const node = await memberFolder(options);
    return await withSources(path, search, async (sources) => {
      const inventory = await takeInventory(node, sources);
      requireRecoverable(node, ...membershipsIn(inventory));
      const checked = checkInventory(inventory, options);
      const history = historyOf(inventory);
      // The note comes first, because a recovery that resumes no longer knows the old cluster.
      if (history !== undefined) await writeRestoreNotes(node, { ...(await readRestoreNotes(node)), history });
      const incarnations = new Map([[CLUSTER_GROUP, incarnationOf(newClusterId, CLUSTER_GROUP_NAME)]]);
      for (const { entry } of inventory.streams) incarnations.set(entry.group, incarnationOf(newClusterId, entry.name));
      const replacedDirectory = await rebuild(node, inventory, { clusterId: newClusterId, incarnations }, options);
      return { ...withLosses(await verifyRecovered(options), inventory), replacedDirectory, ...checked };
    });
  });
}

/** The folder of the old cluster's continuous backup, if it has one. */
function historyOf({ survey: { state, backups } }: Inventory): string | undefined {
  if (backups.url === '') return undefined;
  return `${backups.url.replace(/\/$/, '')}/${state.clusterId}${backups.branch && `-${backups.branch}`}`;
}

function checkInventory(
  inventory: Inventory,
  { erasures }: SurvivorOptions,
): Pick<Survivor, 'unusedErasures' | 'warnings'> {
  const { streams } = inventory;
  const lineages = streams.map(({ entry, ancestry }) => ancestry.lineageOf(entry.incarnation));
  const unusedErasures = countUnusedErasures(lineages, erasures);
  const warnings = streams.flatMap((stream) => {
    const lineage = stream.ancestry.lineageOf(stream.entry.incarnation);
    const last = Math.min(lastUnsearched(lineage, erasures), stream.lastCounter);
    if (last < stream.firstCounter) return [];
    return (
      `stream ${stream.entry.name} has events ${stream.firstCounter} to ${last} again, which an erasure did not ` +
      'search because retention had deleted them. Repeat your erasures'
    );
  });
  const history = historyOf(inventory);
  if (history !== undefined)
    warnings.push(
      `the recovered cluster starts a separate backup history, so ${history} no longer expires and erasures do not ` +
        'reach it. It may hold events that the survivors lack. Unless this is a copy for staging, delete that folder ' +
        'when you no longer need it',
    );
  return { ...(unusedErasures > 0 && { unusedErasures }), ...(warnings.length > 0 && { warnings }) };
}

/** `own` holds the memberships of the node's intact replicas of group 0 and `default`, which every member has. */
function requireRecoverable(
  { path, identity }: StoppedFolder,
  own: readonly Membership[],
  others: readonly Membership[],
): void {
  if (!own.every((membership) => isMember(membership, identity)))
    throw unchangedError(`${path} is not a cluster member according to its log; recover another surviving node`);
  if (own.length + others.length === 0)
    throw unchangedError(`${path} has no readable replica; add survivors with --from`);
  if ([...own, ...others].every((each) => isOnlyVoter(each, identity.actor) && isMember(each, identity)))
    throw unchangedError(
      `${path} does not need recovery because it can run without other members; ` +
        'run "flotilla repair" if it is corrupt, or start it normally',
    );
}

function membershipsIn({ survey, streams, isCatalogueInPlace }: Inventory): [own: Membership[], others: Membership[]] {
  const own: Membership[] = [];
  const others: Membership[] = [];
  const { membership: ofCluster } = survey.log?.best ?? {};
  // Group 0 of a migrated node has no members until a majority has started.
  if (ofCluster !== undefined && ofCluster.members.length > 0) (isCatalogueInPlace ? own : others).push(ofCluster);
  for (const { entry, isInPlace, membership } of streams)
    if (membership !== undefined) (isInPlace && entry.group === DEFAULT_GROUP ? own : others).push(membership);
  return [own, others];
}

async function verifyRecovered(options: SurvivorOptions): Promise<Survivor> {
  const node = await memberFolder(options);
  const folders = [await openReplicaFolder(groupsPathOf(node.path))];
  return survivorOf(node, await takeInventory(node, { clusterId: node.identity.clusterId, folders }));
}

function withLosses(recovered: Survivor, { streams, lostStreams, survey }: Inventory): Survivor {
  const origins = new Map(streams.map(({ entry, source, loss }) => [entry.name, { source, loss }]));
  return {
    ...recovered,
    streams: recovered.streams?.map((each) => ({ ...each, ...origins.get(each.stream) })),
    lostStreams,
    isCatalogueComplete: survey.isComplete,
  };
}

function survivorOf({ path, identity }: StoppedFolder, inventory: Inventory | undefined): Survivor {
  const listed = inventory?.survey.state.members.filter(({ instance }) => instance !== '') ?? [];
  const ofDefault = inventory?.streams[0]?.membership;
  const others = (listed.length === 0 && ofDefault !== undefined ? legacyMembersOf(ofDefault) : listed)
    .filter(({ actor }) => actor !== identity.actor)
    .map(({ actor, address }) => ({ actorId: actor, address }));
  return {
    actorId: identity.actor,
    directory: path,
    clusterId: identity.clusterId ?? '',
    others,
    streams: inventory?.streams.map(({ entry, source, loss, last, commitIndex, lastCounter, membership }) => ({
      stream: entry.name,
      incarnation: entry.incarnation,
      source,
      loss,
      lastTerm: last.term,
      lastIndex: last.index,
      commitIndex,
      lastCounter,
      voters: membership?.voters ?? [],
    })),
    lostStreams: inventory?.lostStreams ?? [],
    isCatalogueComplete: needsMigration(identity) || inventory?.survey.isComplete !== false,
  };
}
