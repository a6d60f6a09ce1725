import { join } from 'node:path';
import { type GroupId, present } from '../../../base/index.ts';
import { CLUSTER_GROUP } from '../../../cluster/index.ts';
import { EMPTY_LOG_TAIL, type LogTail, type Membership } from '../../../codecs/index.ts';
import { type CatalogueEntry, streamOf } from '../../../state-machines/cluster/index.ts';
import { Ancestry, decodeLogBegin, StreamMachine } from '../../../state-machines/stream/index.ts';
import { type Boots, describeOutdated, groupIdsAmong } from '../../../storage/directory/index.ts';
import { unlessDataLoss } from '../../../storage/disk/index.ts';
import { nodeDisk } from '../../../storage/level/index.ts';
import { lostEntries, Tombstones } from '../../../storage/log/index.ts';
import { DEFAULT_GROUP } from '../../../stream/index.ts';
import { contentOf, viewGroup } from '../../inspect/group-view.ts';
import { GroupVerification } from '../../inspect/verify-group.ts';
import { withScratch } from '../../locked-node.ts';
import type { StoppedFolder } from '../../new-cluster-membership.ts';
import { incarnationIn, type ReplicaCopy } from '../salvage/replica-copy.ts';
import type { ReplicaFolder, Sources } from '../salvage/replica-folder.ts';
import type { SalvagedLog } from '../salvage/salvaged-log.ts';
import { type Assessment, assess, NO_LOSS, type StreamLoss } from '../salvage/stream-loss.ts';
import { logOf, type Survey, surveyCluster } from '../salvage/survey.ts';

/** The best surviving data for a node that will continue as the only member. */
export interface Inventory {
  readonly sources: Sources;
  /** The node's own `groups/`. */
  readonly home: ReplicaFolder;
  readonly survey: Survey;
  /** Whether the node's own group 0 is intact, is the most up-to-date copy and lists every stream. */
  readonly isCatalogueInPlace: boolean;
  /** Whether the journal and the tombstones are intact, nothing is missing, and no deleted replica has reappeared. */
  readonly areSharedFilesIntact: boolean;
  readonly streams: readonly InventoryStream[];
  readonly lostStreams: readonly LostStream[];
}

export interface InventoryStream {
  readonly entry: CatalogueEntry;
  /** The directory of the most up-to-date replica. Empty if `default` has none. */
  readonly source: string;
  /** Whether that replica is the node's own and is intact, so that it need not be copied. */
  readonly isInPlace: boolean;
  readonly last: Pick<LogTail, 'index' | 'term'>;
  readonly commitIndex: number;
  readonly firstCounter: number;
  readonly lastCounter: number;
  readonly ancestry: Ancestry;
  readonly membership: Membership | undefined;
  readonly loss: StreamLoss;
}

export interface LostStream {
  readonly stream: string;
  /** The members that were assigned a replica. */
  readonly actorIds: readonly number[];
}

/** Verifies the best replica of every stream without changing anything. */
export async function takeInventory({ identity }: StoppedFolder, sources: Sources): Promise<Inventory> {
  const home = present(sources.folders[0], "the node's own folder is missing from the sources");
  const isRolledBack = ({ folder, view }: ReplicaCopy): boolean =>
    folder === home &&
    describeOutdated(contentOf(view.hardState.newest)?.boot ?? Number.POSITIVE_INFINITY, identity.stampedBoot) !==
      undefined;
  const verifyInPlace = async ({ best }: SalvagedLog): Promise<IntactReplica | undefined> =>
    best.folder === home && !best.isReplacement && !isRolledBack(best) ? await verify(best) : undefined;
  const survey = await surveyCluster(sources);
  const streams: InventoryStream[] = [];
  const lostStreams: LostStream[] = [];
  // A stream that was still being restored is not known to be complete.
  for (const entry of survey.state.streams.filter(({ restoredBy }) => restoredBy === undefined)) {
    const log = await logOf(sources, entry.group, entry.incarnation);
    if (log !== undefined) {
      const stream = await describe(entry, log, await verifyInPlace(log));
      streams.push(isRolledBack(log.best) ? { ...stream, loss: { ...stream.loss, isEndKnown: false } } : stream);
    } else if (entry.group === DEFAULT_GROUP) streams.push({ entry, ...EMPTY_STREAM });
    else lostStreams.push({ stream: entry.name, actorIds: entry.placement?.replicas ?? [] });
  }
  const isCatalogueInPlace =
    survey.log !== undefined && !survey.hasUnlistedStreams && (await verifyInPlace(survey.log)) !== undefined;
  const tombstones = new Tombstones(nodeDisk, home.path, identity).load(home.names).then(() => true);
  const areSharedFilesIntact =
    (await unlessDataLoss(tombstones)) === true &&
    home.journal === 'intact' &&
    lostEntries(home.names, identity.expectedFiles).length === 0 &&
    !(await hasRemnants(home, survey, identity));
  return { sources, home, survey, isCatalogueInPlace, areSharedFilesIntact, streams, lostStreams };
}

async function hasRemnants({ path, names }: ReplicaFolder, { state }: Survey, boots: Boots): Promise<boolean> {
  const isDeleted = (group: GroupId): boolean => group !== CLUSTER_GROUP && streamOf(state, group) === undefined;
  for (const group of groupIdsAmong(names).filter(isDeleted)) {
    const { older } = await viewGroup(nodeDisk, join(path, String(group)), group, boots.stampedBoot);
    if (older !== undefined) return true;
  }
  return false;
}

const EMPTY_STREAM: Omit<InventoryStream, 'entry'> = {
  source: '',
  isInPlace: false,
  last: EMPTY_LOG_TAIL,
  commitIndex: 0,
  firstCounter: 1,
  lastCounter: 0,
  ancestry: Ancestry.NONE,
  membership: undefined,
  loss: { ...NO_LOSS, isEndKnown: false, isStateLost: true },
};

async function describe(
  listed: CatalogueEntry,
  log: SalvagedLog,
  inPlace: IntactReplica | undefined,
): Promise<InventoryStream> {
  const { view, last, commitIndex, membership } = log.best;
  const isInPlace = inPlace !== undefined;
  const { firstCounter, lastCounter, ancestry, loss } = isInPlace ? assessIntact(log, inPlace) : await assess(log);
  const entry = { ...listed, incarnation: incarnationIn(view) ?? listed.incarnation };
  return {
    entry,
    source: view.path,
    isInPlace,
    last,
    commitIndex,
    firstCounter,
    lastCounter,
    ancestry,
    membership,
    loss,
  };
}

function assessIntact(
  { start, best }: SalvagedLog,
  { ancestryRecords, beginRecord }: IntactReplica,
): Omit<Assessment, 'hasLinks'> {
  const machine = start.state && StreamMachine.decode(start.state);
  let ancestry = machine?.ancestry ?? Ancestry.NONE;
  for (const record of ancestryRecords) ancestry = ancestry.after(record);
  const lastCounter = ancestry.lastThrough(best.tail.nextCounter - 1);
  const begin = beginRecord === undefined ? machine?.begin : decodeLogBegin(beginRecord.payload);
  const firstCounter = ancestry.firstFrom(begin?.firstCounter ?? 1);
  return { ancestry, firstCounter, lastCounter, loss: { ...NO_LOSS, isEndKnown: best.isLastKnown } };
}

type IntactReplica = Pick<GroupVerification, 'ancestryRecords' | 'beginRecord'>;

/** Returns undefined if the replica is corrupt. */
async function verify({ folder, view }: ReplicaCopy): Promise<IntactReplica | undefined> {
  const found = folder.journaled.get(view.group) ?? [];
  if (!found.every((each) => each.isIntact)) return undefined;
  const journaled = new Map([[view.group, found.map(({ record }) => record)]]);
  return await withScratch(async (scratch) => {
    const verification = new GroupVerification(view, scratch, () => undefined);
    const { damages } = await verification.run(journaled);
    return damages.every(({ remedy }) => remedy === 'start') ? verification : undefined;
  });
}
