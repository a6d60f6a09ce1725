import { join } from 'node:path';
import {
  groupsPathOf,
  hardStatePath,
  listQuarantineDirectories,
  type NodeIdentity,
  readKnownMembers,
  writeIdentity,
} from '../storage/directory/index.ts';
import { type Disk, readSlots, unlessDataLoss } from '../storage/disk/index.ts';
import type { StoredHardState } from '../storage/log/index.ts';
import { DEFAULT_GROUP } from '../stream/index.ts';

/**
 * Release 0.1.0b mistook the data of 0.1.0a for corruption, quarantined it and waited to rejoin its cluster. This
 * restores the data and returns the restored identity. Returns undefined if the directory is not in that state.
 *
 * This is safe because the two releases cannot communicate, so the node has not voted or acknowledged anything since.
 */
export async function undoFalseQuarantine(
  disk: Disk,
  path: string,
  { actor, clusterId, predecessor }: NodeIdentity,
): Promise<NodeIdentity | undefined> {
  if (clusterId !== undefined || predecessor === undefined || predecessor.secret !== undefined) return undefined;
  // Release 0.1.0b stored this exact text, so do not reword it.
  if (!predecessor.reason.endsWith('hard-state is damaged: neither of its two slots is valid')) return undefined;
  const known = await unlessDataLoss(readKnownMembers(disk, path));
  if (known?.self.instance !== predecessor.instance) return undefined;
  const groupsPath = groupsPathOf(path);
  // After a crash, the data may already have been restored.
  const isBack = (await disk.list(groupsPath)).length > 0;
  const source = isBack ? groupsPath : (await listQuarantineDirectories(path)).at(-1)?.path;
  if (source === undefined || (await disk.list(source)).join() !== String(DEFAULT_GROUP)) return undefined;
  const hardState = await readSlots<StoredHardState>(disk, hardStatePath(join(source, String(DEFAULT_GROUP))));
  if (hardState?.newest === undefined) return undefined;
  if (!isBack) await disk.rename(source, groupsPath);
  await disk.syncDirectory(path);
  const legacy: Omit<NodeIdentity, 'secret'> = {
    actor,
    instance: predecessor.instance,
    clusterId: predecessor.clusterId,
    // The ids of earlier boots are lost, so peers compare only the counter.
    bootCounter: hardState.newest.boot + 1,
    boots: [],
  };
  const identity = legacy as NodeIdentity;
  await writeIdentity(path, identity, disk);
  return identity;
}
