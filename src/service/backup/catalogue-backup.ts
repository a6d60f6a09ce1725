import { type Caller, FlotillaError } from '../../base/index.ts';
import type { CatalogueCopy } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { type ClusterState, isHeldBy } from '../../state-machines/cluster/index.ts';
import type { ClusterView } from '../cluster/cluster.ts';
import { authorizeCall } from '../context/authorize.ts';
import { requireCluster } from '../context/members.ts';
import { committedEnd } from '../read/read-position.ts';

/** Copies the cluster's metadata for a backup. */
export class CatalogueBackup {
  private readonly view: () => ClusterView;

  constructor(view: () => ClusterView) {
    this.view = view;
  }

  /** The result includes credential hashes, so this call requires the same permission as replacing any credential. */
  async read(caller: Caller): Promise<CatalogueCopy> {
    authorizeCall(caller, OPERATIONS.readCatalogue);
    const cluster = requireCluster(this.view());
    const end = await committedEnd(cluster);
    return catalogueCopyOf(cluster.state, end);
  }
}

export function catalogueCopyOf(
  { clusterId, members, streams, apiKeys, users }: ClusterState,
  { index, confirmed }: Pick<CatalogueCopy, 'index' | 'confirmed'>,
): CatalogueCopy {
  if (clusterId === '') throw new FlotillaError('NOT_READY', 'this node has no list of streams yet; try again');
  const complete = streams.filter(({ restoredBy }) => restoredBy === undefined);
  return {
    clusterId,
    index,
    confirmed,
    streams: complete.map((entry) => ({
      name: entry.name,
      incarnation: entry.incarnation,
      actorIds: members.map(({ actor }) => actor).filter((actor) => isHeldBy(entry, actor)),
      wantedReplicas: entry.placement?.wanted,
      initialSettings: entry.initialSettings,
    })),
    accounts: { apiKeys, users },
  };
}
