import { join } from 'node:path';
import { FlotillaError } from '../../base/index.ts';
import { type Disk, readCheckedFile, replaceCheckedFile, unlessDataLoss } from '../disk/index.ts';
import type { NodeIdentity } from './node-files.ts';

/**
 * The checked file `copied` marks a directory as a copy of a member. Without it, a copy that a service manager keeps
 * restarting would take its original's place during the original's next restart.
 */
interface CopyNote {
  /** The note no longer applies once a recovery has given the directory another cluster id. */
  readonly clusterId: string | undefined;
  readonly evidence: string;
}

interface Folder {
  readonly path: string;
  readonly disk: Disk;
  readonly identity: NodeIdentity;
}

const pathOf = ({ path }: Folder): string => join(path, 'copied');

const clusterIdOf = ({ identity }: Folder): string | undefined => identity.clusterId ?? identity.predecessor?.clusterId;

/** Durably marks the directory as a copy, and returns the error that explains this to the operator. */
export async function markAsCopy(directory: Folder, evidence: string): Promise<FlotillaError> {
  const note: CopyNote = { clusterId: clusterIdOf(directory), evidence };
  await replaceCheckedFile(directory.disk, pathOf(directory), note);
  return refusalOf(directory, note);
}

/** Throws FOREIGN_NODE if the directory is marked as a copy. */
export async function requireNoCopyNote(directory: Folder): Promise<void> {
  const note = await unlessDataLoss(readCheckedFile<CopyNote>(directory.disk, pathOf(directory)));
  if (note !== undefined && note.clusterId === clusterIdOf(directory)) throw refusalOf(directory, note);
}

function refusalOf(directory: Folder, { evidence }: CopyNote): FlotillaError {
  return new FlotillaError(
    'FOREIGN_NODE',
    `${evidence}. To turn the copy into a separate cluster, run "flotilla cluster recover" on it. If the original ` +
      `is permanently gone, delete ${pathOf(directory)} to start in its place. See docs/operations/staging.md`,
    { reason: 'COPIED_DIRECTORY' },
  );
}
