import type { ActorId } from '../../base/index.ts';
import type { Disk } from '../disk/index.ts';
import { KnownMembers } from './known-members.ts';
import { NodeDirectory, nodePathOf } from './node-directory.ts';
import { groupsPathOf, newIdentity, readIdentity, withNextBoot, writeIdentity } from './node-files.ts';

/** Opens a node's directory at the root of an in-memory disk that only this node uses, so it needs no lock. */
export async function openPrivateDirectory(disk: Disk, actor: ActorId, hasPeers: boolean): Promise<NodeDirectory> {
  const path = nodePathOf('/', actor);
  const found = await readIdentity(path, disk);
  if (found === undefined) for (const folder of [path, groupsPathOf(path)]) await disk.makeDirectory(folder);
  const identity = withNextBoot(found ?? newIdentity(actor));
  await writeIdentity(path, identity, disk);
  return new NodeDirectory(path, identity, { known: await KnownMembers.open(disk, path), hasPeers, disk });
}
