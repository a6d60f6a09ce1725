import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { type ActorId, FlotillaError, type GroupId, messageOf } from '../../base/index.js';
import type { Disk } from '../disk/index.js';
import { nodeDisk } from '../level/index.js';
import type { KnownCluster } from './known-members.js';
import {
  groupIdsAmong,
  groupsPathOf,
  type NodeIdentity,
  newIdentity,
  numbersBehind,
  type Predecessor,
} from './node-files.js';

/*
 * A node that has forgotten a vote, or the end of its log, must not take part
 * as the one that it was: it could help to elect a leader that lacks committed
 * events. Where the cluster has other members it begins anew instead, with an
 * empty log and another instance, and asks them to let it have the seat of the
 * one that it was:
 *
 * 1. the groups get another name, `damaged-<n>/`, and stay until an operator
 *    removes them: they may be the only copy of a stream (docs/adr/0023);
 * 2. the identity says that this is the successor of the instance before.
 *
 * A crash between the two leaves an identity of a cluster without its groups,
 * which begins anew in the same way. The instance before never speaks again,
 * and the members take the successor in only where they can do without it.
 */

const ASIDE_PREFIX = 'damaged-';

/** What is known of the node that it was. */
export interface FormerNode {
  readonly actor: ActorId;
  /** As far as it could be read. */
  readonly found: NodeIdentity | undefined;
  readonly known: KnownCluster | undefined;
  readonly hasPeers: boolean;
}

/**
 * Begins anew, as the successor of the node that it was: `reason` says what was wrong with that. Resolves with its
 * identity, to be written, and where the groups are now. Undefined, and nothing has changed, where no other member is
 * known that could take it in again. Nothing of the groups may be open.
 */
export async function beginAnew(
  nodePath: string,
  former: FormerNode,
  reason: string,
): Promise<{ readonly identity: NodeIdentity; readonly aside: string | undefined } | undefined> {
  const predecessor = predecessorOf(former, reason);
  if (predecessor === undefined) return undefined;
  const aside = await setGroupsAside(nodePath, groupsPathOf(nodePath));
  const { format } = former.found ?? {};
  return { identity: { ...newIdentity(former.actor), ...(format !== undefined && { format }), predecessor }, aside };
}

function predecessorOf({ actor, found, known, hasPeers }: FormerNode, reason: string): Predecessor | undefined {
  if (found?.predecessor !== undefined && found.clusterId === undefined) return found.predecessor;
  // What was noted before a new cluster was forced, or in another folder, speaks of another cluster.
  const noted = known !== undefined && isOf(known, actor, found) ? known : undefined;
  const clusterId = found?.clusterId ?? noted?.clusterId;
  const instance = found?.instance ?? noted?.self.instance;
  if (clusterId === undefined || instance === undefined) return undefined;
  const secret = found?.secret ?? noted?.self.secret;
  const members = noted?.others ?? (found?.promised ?? []).filter((founder) => founder.instance !== instance);
  if (members.length === 0 && (noted !== undefined || !hasPeers)) return undefined;
  return {
    clusterId,
    instance,
    ...(secret === undefined ? {} : { secret }),
    members: members.map(({ actor: other, instance: its, address }) => ({ actor: other, instance: its, address })),
    reason,
  };
}

function isOf(known: KnownCluster, actor: ActorId, found: NodeIdentity | undefined): boolean {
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

/** The first unused `damaged-<n>/` after the existing ones. */
export async function nextSetAsidePath(disk: Disk, nodePath: string): Promise<string> {
  const earlier = numbersBehind(ASIDE_PREFIX, await disk.list(nodePath));
  return join(nodePath, `${ASIDE_PREFIX}${(earlier.at(-1) ?? 0) + 1}`);
}

/** Step 1. Resolves with where the groups are now; undefined where there were none. */
async function setGroupsAside(nodePath: string, groupsPath: string): Promise<string | undefined> {
  const aside = await nextSetAsidePath(nodeDisk, nodePath);
  const present = await hasEntries(groupsPath);
  if (present) await nodeDisk.rename(groupsPath, aside);
  await mkdir(groupsPath, { recursive: true, mode: 0o700 });
  await nodeDisk.syncDirectory(nodePath);
  return present ? aside : undefined;
}

/** The groups that a node had when it began anew. */
export interface SetAsideFolder {
  readonly path: string;
  /** Undefined where the folder can't be read. */
  readonly groups: readonly GroupId[] | undefined;
}

/** The oldest comes first. Only names are read, because any file there may be damaged. */
export async function setAsideFolders(nodePath: string, disk: Disk = nodeDisk): Promise<SetAsideFolder[]> {
  const names = await disk.list(nodePath).catch((error: unknown) => {
    throw new FlotillaError('INTERNAL', `${nodePath} can't be read: ${messageOf(error)}`, { cause: error });
  });
  const paths = numbersBehind(ASIDE_PREFIX, names).map((number) => join(nodePath, `${ASIDE_PREFIX}${number}`));
  return await Promise.all(
    paths.map(async (path) => ({ path, groups: await disk.list(path).then(groupIdsAmong, () => undefined) })),
  );
}

async function hasEntries(path: string): Promise<boolean> {
  try {
    return (await nodeDisk.list(path)).length > 0;
  } catch {
    // There is no such directory: nothing is to be kept.
    return false;
  }
}

/** What an operator of a single node is told; nobody else has its events. */
export function aloneWithDamage(error: FlotillaError, nodePath: string): FlotillaError {
  return new FlotillaError(
    error.code,
    `${error.message}. No other node has this data; nothing was changed. Run "flotilla verify" to list ` +
      `the corruption in ${nodePath}, then run "flotilla repair", restore a backup with "flotilla restore" or ` +
      'replace the corrupt files; see docs/operations/recovery.md',
    { cause: error },
  );
}
