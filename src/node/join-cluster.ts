import type { GroupId, Member } from '../base/index.ts';
import { CLUSTER_GROUP, CLUSTER_GROUP_NAME, missingGroups, NO_MEMBERS } from '../cluster/index.ts';
import type { Membership } from '../codecs/index.ts';
import { DEFAULT_STREAM } from '../event/index.ts';
import type { Founded } from '../peer/index.ts';
import { CLUSTER_KIND } from '../state-machines/cluster/index.ts';
import { STREAM_KIND } from '../state-machines/stream/index.ts';
import { DEFAULT_GROUP, incarnationOf } from '../stream/index.ts';
import { FirstCopy } from './first-copy.ts';
import type { NodeParts } from './node-parts.ts';

/**
 * Creates the two Raft groups that every member has, then records the membership. On later starts, it only recreates
 * either one if it was quarantined.
 */
export async function joinCluster({ storage, directory }: NodeParts, self: Member, founded: Founded): Promise<void> {
  const { clusterId } = founded;
  const create = async (group: GroupId, membership: Membership): Promise<void> => {
    const [name, kind] = group === CLUSTER_GROUP ? [CLUSTER_GROUP_NAME, CLUSTER_KIND] : [DEFAULT_STREAM, STREAM_KIND];
    await storage.createGroup({ group, incarnation: incarnationOf(clusterId, name), machine: kind.name, membership });
  };
  if (directory.identity.clusterId !== undefined) {
    for (const group of missingGroups(storage.groups())) await create(group, NO_MEMBERS);
    return;
  }
  for (const group of [CLUSTER_GROUP, DEFAULT_GROUP]) await create(group, founded.membership);
  await directory.updateMembers(clusterId, self, founded);
  if (founded.migratedKeys !== undefined) await directory.known.pin(founded.migratedKeys);
  if (!founded.membership.voters.includes(self.actor)) await new FirstCopy(directory).begin();
  await directory.joinCluster(clusterId);
}
