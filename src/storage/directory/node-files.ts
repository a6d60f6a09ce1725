import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { type ActorId, FlotillaError, type GroupId, groupId, LIMITS, type Member } from '../../base/index.ts';
import { NodeKey } from '../../codecs/index.ts';
import {
  type Disk,
  FileError,
  NEWEST_GUARD_FORMAT,
  readCheckedFile,
  replaceCheckedFile,
  unlessDataLoss,
} from '../disk/index.ts';
import { nodeDisk } from '../level/index.ts';

export const identityPath = (nodePath: string): string => join(nodePath, 'identity');
export const groupsPathOf = (nodePath: string): string => join(nodePath, 'groups');
export const hardStatePath = (replicaPath: string): string => join(replicaPath, 'hard-state');
const planPath = (nodePath: string): string => join(nodePath, 'recovery');

/** A node's identity before a resync, and the members to contact in order to rejoin. */
export interface Predecessor {
  readonly clusterId: string;
  readonly instance: string;
  /**
   * The node's previous private key, which proves that it may replace the old member. If the key is lost, an operator
   * must remove the old member.
   */
  readonly secret?: string;
  /** The last known other members. Empty if only the configured peer addresses are known. */
  readonly members: readonly Member[];
  /** A sentence that describes the corruption. */
  readonly reason: string;
}

/** The contents of a node's `identity` file. */
export interface NodeIdentity {
  /** The format number, which keeps older releases from opening the directory. See `guardFormatOf`. Default: 1. */
  readonly format?: number;
  /** Present if release 0.1.0a created the directory. Its `instance` is then random instead of a fingerprint. */
  readonly migration?: 'started' | 'finished';
  readonly actor: ActorId;
  /** The fingerprint of the key that was generated with the directory, as 32 hexadecimal digits. */
  readonly instance: string;
  /** The private key (see `NodeKey`). A copy is stored in `known-members`. */
  readonly secret: string;
  /** The number of boots so far. A peer that has seen a higher number knows that the disk was rolled back. */
  readonly bootCounter: number;
  /** The random ids of recent boots, newest last. They let peers distinguish two boots with the same number. */
  readonly boots: readonly string[];
  /** The last boot that wrote its number into the hard state of every Raft group. Absent until a boot has done so. */
  readonly stampedBoot?: number;
  /**
   * The last boot by a release that stamps every file (see boot-stamps.ts). It equals `bootCounter` unless a release
   * before 0.3.0 ran at or after `stampedBoot`.
   */
  readonly trackedBoot?: number;
  /** The entries of `groups/` that must exist (see expected-files.ts). Absent before cluster version 6. */
  readonly expectedFiles?: readonly string[];
  /** The cluster id, as 32 hexadecimal digits. Absent until the cluster is formed. */
  readonly clusterId?: string;
  /** The founding members that this node has promised to form a cluster with. Absent before the promise. */
  readonly promised?: readonly Member[];
  /** Set during a resync, while the node waits to replace its previous instance. */
  readonly predecessor?: Predecessor;
}

export function newIdentity(actor: ActorId): NodeIdentity {
  const { instance, secret } = NodeKey.generate();
  return { actor, instance, secret, bootCounter: 0, boots: [] };
}

/** Returns the identity with one more boot recorded. */
export function withNextBoot(identity: NodeIdentity): NodeIdentity {
  const boots = [...identity.boots, randomBytes(8).toString('hex')].slice(-LIMITS.bootsRemembered);
  const bootCounter = identity.bootCounter + 1;
  return {
    ...identity,
    bootCounter,
    boots,
    ...(identity.trackedBoot === identity.bootCounter && { trackedBoot: bootCounter }),
  };
}

/**
 * Returns undefined if the file is missing. Throws DATA_LOSS if it is corrupt, and FOREIGN_NODE if its format is
 * unknown.
 */
export async function readIdentity(nodePath: string, disk: Disk = nodeDisk): Promise<NodeIdentity | undefined> {
  return readCheckedFile<NodeIdentity>(disk, identityPath(nodePath), NEWEST_GUARD_FORMAT);
}

/** Replaces the identity atomically and durably. */
export async function writeIdentity(nodePath: string, identity: NodeIdentity, disk: Disk = nodeDisk): Promise<void> {
  await replaceCheckedFile(disk, identityPath(nodePath), identity);
}

/** Returns the numeric suffixes of the names that start with `prefix`, in ascending order. */
export function numericSuffixes(prefix: string, names: readonly string[]): number[] {
  const numbers = names.filter((name) => name.startsWith(prefix)).map((name) => Number(name.slice(prefix.length)));
  return numbers.filter((number) => Number.isSafeInteger(number)).sort((a, b) => a - b);
}

/** Returns the Raft group ids among these directory names, in ascending order. */
export function groupIdsAmong(names: readonly string[]): GroupId[] {
  const ids = names.filter((name) => /^(0|[1-9]\d{0,14})$/.test(name)).map((name) => groupId(Number(name)));
  return ids.sort((a, b) => a - b);
}

/** The plan that makes a node the only member of a new cluster. It is saved first, so an interrupted run can resume. */
export interface NewClusterPlan {
  /** The new cluster id, as 32 hexadecimal digits. */
  readonly clusterId: string;
  readonly groups: readonly {
    readonly group: GroupId;
    readonly incarnation: string;
    /** A stream's former incarnation, if it changes. Releases before 0.4.0 omit it. */
    readonly parent?: string;
    /** The events to erase, as an encoded `CounterSet`. */
    readonly erased?: readonly number[];
  }[];
  /** Identifies the list of erasures with which the recovery began. */
  readonly erasuresSha256?: string;
  /** The node's last boot. Releases before 0.3.0 omit it. */
  readonly boot?: number;
}

/** Returns undefined if no recovery is unfinished. Throws DATA_LOSS if the plan is corrupt or outdated. */
export async function readPlan(disk: Disk, nodePath: string): Promise<NewClusterPlan | undefined> {
  const plan = await readPlanFile(disk, nodePath);
  if (plan?.boot === undefined) return plan;
  // A node cannot start while its plan is unfinished, so a later boot means that this file is an old copy. Running the
  // plan again could split a cluster that has grown since.
  const { bootCounter = 0 } = (await unlessDataLoss(readIdentity(nodePath, disk))) ?? {};
  if (bootCounter <= plan.boot) return plan;
  throw new FileError(
    'DATA_LOSS',
    planPath(nodePath),
    'is an outdated copy: the node has started since that recovery or repair. ' +
      'Delete the file, unless a later recovery or repair was interrupted',
  );
}

async function readPlanFile(disk: Disk, nodePath: string): Promise<NewClusterPlan | undefined> {
  try {
    return await readCheckedFile<NewClusterPlan>(disk, planPath(nodePath));
  } catch (error) {
    if (!(error instanceof FlotillaError) || error.code !== 'DATA_LOSS') throw error;
    const path = planPath(nodePath);
    throw new FileError(
      'DATA_LOSS',
      path,
      `${FileError.problemOf(error, path)}: it contained this node's recovery plan; ` +
        'put the file back, recover another survivor, or restore a backup with "flotilla restore"',
      { cause: error },
    );
  }
}

/** Durably saves the plan. After that, it must be run to completion. */
export async function writePlan(disk: Disk, nodePath: string, plan: NewClusterPlan): Promise<void> {
  await replaceCheckedFile(disk, planPath(nodePath), plan);
}

export async function removePlan(disk: Disk, nodePath: string): Promise<void> {
  await disk.remove(planPath(nodePath));
  await disk.syncDirectory(nodePath);
}

/** Throws if a recovery is unfinished, because the node's files then belong to two different clusters. */
export async function requireNoPlan(disk: Disk, nodePath: string): Promise<void> {
  if ((await readPlan(disk, nodePath)) === undefined) return;
  throw new FlotillaError(
    'INVALID_ARGUMENT',
    `the recovery or repair of ${nodePath} was interrupted: ` +
      'run the same "flotilla cluster recover" or "flotilla repair" command again, then start the node',
  );
}

/** The directory in which a repair or recovery builds replicas. */
export function recoveryStagingPathOf(nodePath: string): string {
  return join(nodePath, 'recovery-staged');
}
