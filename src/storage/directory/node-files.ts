import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { type ActorId, FlotillaError, type GroupId, groupId, LIMITS, type Member } from '../../base/index.js';
import { NodeKey } from '../../wire/index.js';
import { type Disk, NEWEST_GUARD_FORMAT, readCheckedFile, replaceCheckedFile, unlessDamaged } from '../disk/index.js';
import { nodeDisk } from '../level/index.js';

export const identityPath = (nodePath: string): string => join(nodePath, 'identity');
/** Where a node's groups are. */
export const groupsPathOf = (nodePath: string): string => join(nodePath, 'groups');
export const hardStatePath = (replicaPath: string): string => join(replicaPath, 'hard-state');
const planPath = (nodePath: string): string => join(nodePath, 'recovery');

/** Whom a node was before its data was damaged, and by whom it is to be taken in again. */
export interface Predecessor {
  readonly clusterId: string;
  readonly instance: string;
  /** By which it proves that it was that one; absent where that is lost: then somebody has to remove that one. */
  readonly secret?: string;
  /** The other members, as they were last known; none where only addresses given at start are left. */
  readonly members: readonly Member[];
  /** What was wrong with the data: a sentence. */
  readonly reason: string;
}

/** Who a data directory is. */
export interface NodeIdentity {
  /** Locks out older releases; see `guardFormatOf`. Default: 1. */
  readonly format?: number;
  /** Present if release a8c31cb created the directory. Its `instance` is then random instead of a fingerprint. */
  readonly migration?: 'started' | 'finished';
  readonly actor: ActorId;
  /** Fingerprint of the directory's key, with which it was made; 32 hexadecimal digits. */
  readonly instance: string;
  /** That key: see `NodeKey`. A copy stands in the file of known members. */
  readonly secret: string;
  /** Starts so far; peers that remember a greater one know that the disk was rolled back. */
  readonly bootCounter: number;
  /**
   * Random ids of the latest starts, this one's last: of two starts with one number peers know which one they have
   * seen.
   */
  readonly boots: readonly string[];
  /** The last start that has written its number into the hard state of every group; absent before. */
  readonly stampedBoot?: number;
  /** Equals `bootCounter` unless a release before 0.3.0 has started since `stampedBoot`, or was that start. */
  readonly trackedBoot?: number;
  /** The cluster that the node belongs to, 32 hexadecimal digits; absent before it was formed. */
  readonly clusterId?: string;
  /** The founding members that this node has promised to begin with; absent before. */
  readonly promised?: readonly Member[];
  /** Set while the node waits to be taken in in the place of this one. */
  readonly predecessor?: Predecessor;
}

export function newIdentity(actor: ActorId): NodeIdentity {
  const { instance, secret } = NodeKey.generate();
  return { actor, instance, secret, bootCounter: 0, boots: [] };
}

/** The same node, started once more. */
export function startedAgain(identity: NodeIdentity): NodeIdentity {
  const boots = [...identity.boots, randomBytes(8).toString('hex')].slice(-LIMITS.bootsRemembered);
  const bootCounter = identity.bootCounter + 1;
  return {
    ...identity,
    bootCounter,
    boots,
    ...(identity.trackedBoot === identity.bootCounter && { trackedBoot: bootCounter }),
  };
}

/** Undefined where there is none. Throws DATA_LOSS where it is damaged, FOREIGN_NODE where its format is another. */
export async function readIdentity(nodePath: string, disk: Disk = nodeDisk): Promise<NodeIdentity | undefined> {
  return readCheckedFile<NodeIdentity>(disk, identityPath(nodePath), NEWEST_GUARD_FORMAT);
}

/** Durable when it resolves; a crash leaves the one before or this one. */
export async function writeIdentity(nodePath: string, identity: NodeIdentity, disk: Disk = nodeDisk): Promise<void> {
  await replaceCheckedFile(disk, identityPath(nodePath), identity);
}

/** The numbers that stand behind a prefix in some of these names, ascending. */
export function numbersBehind(prefix: string, names: readonly string[]): number[] {
  const numbers = names.filter((name) => name.startsWith(prefix)).map((name) => Number(name.slice(prefix.length)));
  return numbers.filter((number) => Number.isSafeInteger(number)).sort((a, b) => a - b);
}

/** The groups whose folders bear some of these names, ascending. */
export function groupIdsAmong(names: readonly string[]): GroupId[] {
  const ids = names.filter((name) => /^(0|[1-9]\d{0,14})$/.test(name)).map((name) => groupId(Number(name)));
  return ids.sort((a, b) => a - b);
}

/** How a node becomes the only member of a new cluster: decided once, carried out however often it is interrupted. */
export interface NewClusterPlan {
  /** The new cluster, 32 hexadecimal digits. */
  readonly clusterId: string;
  readonly groups: readonly { readonly group: GroupId; readonly incarnation: string }[];
  /** The node's last boot. Releases before 0.3.0 omit it. */
  readonly boot?: number;
}

/** Returns undefined if no recovery is unfinished. Throws DATA_LOSS if the plan is corrupt or outdated. */
export async function readPlan(disk: Disk, nodePath: string): Promise<NewClusterPlan | undefined> {
  const plan = await readPlanFile(disk, nodePath);
  if (plan?.boot === undefined) return plan;
  // A node cannot start before its plan is complete. Running the plan again could split a cluster that has grown since.
  const { bootCounter = 0 } = (await unlessDamaged(readIdentity(nodePath, disk))) ?? {};
  if (bootCounter <= plan.boot) return plan;
  throw new FlotillaError(
    'DATA_LOSS',
    `${planPath(nodePath)} is an outdated copy: the node has started since that recovery or repair. ` +
      'Delete the file, unless a later recovery or repair was interrupted',
  );
}

async function readPlanFile(disk: Disk, nodePath: string): Promise<NewClusterPlan | undefined> {
  try {
    return await readCheckedFile<NewClusterPlan>(disk, planPath(nodePath));
  } catch (error) {
    if (!(error instanceof FlotillaError) || error.code !== 'DATA_LOSS') throw error;
    throw new FlotillaError(
      'DATA_LOSS',
      `${error.message}: it contained this node's recovery plan; ` +
        'put the file back, recover another survivor, or restore a backup with "flotilla restore"',
      { cause: error },
    );
  }
}

/** Durable when it resolves: from here on the plan must be carried out to its end. */
export async function writePlan(disk: Disk, nodePath: string, plan: NewClusterPlan): Promise<void> {
  await replaceCheckedFile(disk, planPath(nodePath), plan);
}

export async function removePlan(disk: Disk, nodePath: string): Promise<void> {
  await disk.remove(planPath(nodePath));
  await disk.syncDirectory(nodePath);
}

/** A node that is half of one cluster and half of another must not start. */
export async function requireNoPlan(disk: Disk, nodePath: string): Promise<void> {
  if ((await readPlan(disk, nodePath)) === undefined) return;
  throw new FlotillaError(
    'INVALID_ARGUMENT',
    `the recovery or repair of ${nodePath} was interrupted: ` +
      'run the same "flotilla cluster recover" or "flotilla repair" command again, then start the node',
  );
}
