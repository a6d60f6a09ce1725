import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { type ActorId, FlotillaError, type GroupId, messageOf } from '../../base/index.ts';
import type { Disk } from '../disk/index.ts';
import { nodeDisk } from '../level/index.ts';
import { JOURNAL_FILE, JOURNAL_WITNESS } from './expected-files.ts';
import type { KnownCluster } from './known-members.ts';
import {
  groupIdsAmong,
  groupsPathOf,
  type NodeIdentity,
  newIdentity,
  numericSuffixes,
  type Predecessor,
} from './node-files.ts';

/*
 * A node that has lost a vote or the end of its log must not participate under its old identity, because it could help
 * elect a leader that lacks committed events. If the cluster has other members, the node resyncs instead. It starts
 * with an empty log and a new instance id, and requests to replace its previous instance:
 *
 * 1. `groups/` is renamed to `damaged-<n>/`. It stays until an operator deletes it, because it may hold the only copy
 *    of a stream (ADR 23).
 * 2. A new identity is written, with the previous instance as its predecessor.
 *
 * A crash between the two steps leaves an identity without Raft groups, which triggers the same resync. The previous
 * instance never sends another message, and the members add its successor only if they have a quorum without it.
 */

const QUARANTINE_PREFIX = 'damaged-';

/** The available information about the node's identity before the resync. */
export interface FormerNode {
  readonly actor: ActorId;
  /** The identity, if it was readable. */
  readonly found: NodeIdentity | undefined;
  readonly known: KnownCluster | undefined;
  readonly hasPeers: boolean;
}

/**
 * Starts a resync. `reason` describes the corruption. The Raft groups must be closed. Returns the new identity, which
 * the caller must write, and the quarantine path. Returns undefined and changes nothing if no other member is known.
 */
export async function resync(
  nodePath: string,
  former: FormerNode,
  reason: string,
): Promise<{ readonly identity: NodeIdentity; readonly quarantinePath: string | undefined } | undefined> {
  const predecessor = predecessorOf(former, reason);
  if (predecessor === undefined) return undefined;
  const groupsPath = groupsPathOf(nodePath);
  // The new identity does not describe these files, but a salvage must still know that they had a journal.
  if (former.found?.expectedFiles?.includes(JOURNAL_FILE) && (await hasEntries(groupsPath))) {
    await nodeDisk.writeFile(join(groupsPath, JOURNAL_WITNESS), new Uint8Array(0));
    await nodeDisk.syncDirectory(groupsPath);
  }
  const quarantinePath = await quarantineAllGroups(nodePath, groupsPath);
  const { format } = former.found ?? {};
  return {
    identity: { ...newIdentity(former.actor), ...(format !== undefined && { format }), predecessor },
    quarantinePath,
  };
}

function predecessorOf({ actor, found, known, hasPeers }: FormerNode, reason: string): Predecessor | undefined {
  if (found?.predecessor !== undefined && found.clusterId === undefined) return found.predecessor;
  // Ignore a `known-members` file that predates a forced recovery or comes from another directory.
  const recorded = known !== undefined && belongsToNode(known, actor, found) ? known : undefined;
  const clusterId = found?.clusterId ?? recorded?.clusterId;
  const instance = found?.instance ?? recorded?.self.instance;
  if (clusterId === undefined || instance === undefined) return undefined;
  const secret = found?.secret ?? recorded?.self.secret;
  const members = recorded?.others ?? (found?.promised ?? []).filter((founder) => founder.instance !== instance);
  if (members.length === 0 && (recorded !== undefined || !hasPeers)) return undefined;
  return {
    clusterId,
    instance,
    ...(secret === undefined ? {} : { secret }),
    members: members.map(({ actor: other, instance: its, address }) => ({ actor: other, instance: its, address })),
    reason,
  };
}

function belongsToNode(known: KnownCluster, actor: ActorId, found: NodeIdentity | undefined): boolean {
  if (known.self.actor !== actor) return false;
  return (
    found === undefined ||
    (found.instance === known.self.instance && (found.clusterId ?? known.clusterId) === known.clusterId)
  );
}

/** Whether the node knows of other members, which could have a copy of its data. */
export function hasOtherMembers(node: FormerNode): boolean {
  return predecessorOf(node, '') !== undefined;
}

/** Returns the path of the next unused `damaged-<n>/`. */
export async function nextQuarantinePath(disk: Disk, nodePath: string): Promise<string> {
  const earlier = numericSuffixes(QUARANTINE_PREFIX, await disk.list(nodePath));
  return join(nodePath, `${QUARANTINE_PREFIX}${(earlier.at(-1) ?? 0) + 1}`);
}

/**
 * Renames `groups/` (step 1 at the top of this file). Returns the quarantine path, or undefined if there were no Raft
 * groups.
 */
async function quarantineAllGroups(nodePath: string, groupsPath: string): Promise<string | undefined> {
  const quarantinePath = await nextQuarantinePath(nodeDisk, nodePath);
  const present = await hasEntries(groupsPath);
  if (present) await nodeDisk.rename(groupsPath, quarantinePath);
  await mkdir(groupsPath, { recursive: true, mode: 0o700 });
  await nodeDisk.syncDirectory(nodePath);
  return present ? quarantinePath : undefined;
}

/** A quarantine directory, `damaged-<n>/`. */
export interface QuarantineDirectory {
  readonly path: string;
  /** Undefined if the directory is unreadable. */
  readonly groups: readonly GroupId[] | undefined;
}

/** Lists the quarantine directories, oldest first. Reads only names, because any file in them may be corrupt. */
export async function listQuarantineDirectories(
  nodePath: string,
  disk: Disk = nodeDisk,
): Promise<QuarantineDirectory[]> {
  const names = await disk.list(nodePath).catch((error: unknown) => {
    throw new FlotillaError('INTERNAL', `${nodePath} can't be read: ${messageOf(error)}`, { cause: error });
  });
  const paths = numericSuffixes(QUARANTINE_PREFIX, names).map((number) =>
    join(nodePath, `${QUARANTINE_PREFIX}${number}`),
  );
  return await Promise.all(
    paths.map(async (path) => ({ path, groups: await disk.list(path).then(groupIdsAmong, () => undefined) })),
  );
}

async function hasEntries(path: string): Promise<boolean> {
  try {
    return (await nodeDisk.list(path)).length > 0;
  } catch {
    // The directory does not exist, so there is nothing to quarantine.
    return false;
  }
}

/** Adds recovery advice to an error of a single node, whose events have no other copy. */
export function singleNodeCorruptionError(error: FlotillaError, nodePath: string): FlotillaError {
  return new FlotillaError(
    error.code,
    `${error.message}. No other node has this data; nothing was changed. Run "flotilla verify" to list ` +
      `the corruption in ${nodePath}, then run "flotilla repair", restore a backup with "flotilla restore" or ` +
      'replace the corrupt files; see docs/operations/recovery.md',
    { cause: error },
  );
}
