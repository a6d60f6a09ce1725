import { join } from 'node:path';
import { LIMITS } from '../../base/index.ts';
import {
  type Disk,
  FileError,
  listIfPresent,
  readSlots,
  rethrowEnvironmentFailure,
  unlessDataLoss,
} from '../disk/index.ts';
import { nodeDisk } from '../level/index.ts';
import { describeOutdated } from './boot-stamps.ts';
import { readKnownMembers } from './known-members.ts';
import {
  groupIdsAmong,
  groupsPathOf,
  hardStatePath,
  identityPath,
  type NodeIdentity,
  readIdentity,
  withNextBoot,
} from './node-files.ts';

/**
 * Reads the identity file. If it is an outdated copy, advances its boot counter to the highest boot number in the hard
 * state files. Otherwise boot numbers would repeat, and other outdated files would go undetected. Throws DATA_LOSS if
 * the file is corrupt, or if it is outdated and the node has since become another instance or joined another cluster.
 */
export async function readCurrentIdentity(nodePath: string, disk: Disk = nodeDisk): Promise<NodeIdentity | undefined> {
  const found = await readIdentity(nodePath, disk);
  if (found?.clusterId === undefined) return found;
  const lastBoot = await lastStampIn(disk, groupsPathOf(nodePath));
  const older = describeOutdated(found.bootCounter, lastBoot);
  if (older === undefined) return found;
  const known = await unlessDataLoss(readKnownMembers(disk, nodePath));
  if (known !== undefined && (known.clusterId !== found.clusterId || known.self.instance !== found.instance))
    throw new FileError('DATA_LOSS', identityPath(nodePath), `is ${older}`);
  const { trackedBoot: _, expectedFiles: __, ...untracked } = found;
  // The boots that the outdated copy lacks get new random ids, so that peers still detect the rollback.
  let identity = { ...untracked, bootCounter: Math.max(found.bootCounter, lastBoot - LIMITS.bootsRemembered) };
  while (identity.bootCounter < lastBoot) identity = withNextBoot(identity);
  return { ...identity, stampedBoot: lastBoot };
}

/**
 * Returns the highest boot number in the hard state files. Corrupt files are skipped here, and reported when their Raft
 * groups are opened.
 */
async function lastStampIn(disk: Disk, groupsPath: string): Promise<number> {
  let last = 0;
  for (const group of groupIdsAmong((await listIfPresent(disk, groupsPath)) ?? [])) {
    const path = hardStatePath(join(groupsPath, String(group)));
    const slots = await readSlots<{ readonly boot: number }>(disk, path).catch(rethrowEnvironmentFailure);
    last = Math.max(last, slots?.newest?.boot ?? 0);
  }
  return last;
}
