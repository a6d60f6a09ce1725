import { join } from 'node:path';
import { type ActorId, FlotillaError } from '../../base/index.ts';
import { missingGroups } from '../../cluster/index.ts';
import {
  groupIdsAmong,
  groupsPathOf,
  identityPath,
  listQuarantineDirectories,
  type NodeIdentity,
  readCurrentIdentity,
  readKnownMembers,
  readPlan,
} from '../../storage/directory/index.ts';
import { FileError, isRemoved, listIfPresent, rethrowEnvironmentFailure } from '../../storage/disk/index.ts';
import { UncachedIndexReader } from '../../storage/index-files/index.ts';
import { nodeDisk } from '../../storage/level/index.ts';
import {
  isUnfinished,
  type JournaledRecords,
  journalPath,
  lostEntries,
  readJournal,
  readQuarantineNotes,
  Tombstones,
} from '../../storage/log/index.ts';
import { findIndexFault } from '../../stream/event-index/index.ts';
import { needsMigration } from '../../upgrade/index.ts';
import { type StoppedNodeAddress, withLockedNode } from '../locked-node.ts';
import { contentOf, type GroupView, viewGroup } from './group-view.ts';
import {
  type Corruption,
  GroupVerification,
  type OnProgress,
  type RepairAction,
  type VerifiedGroup,
} from './verify-group.ts';

/** The result of verifying a node's directory. */
export interface Verification {
  readonly path: string;
  readonly actor: ActorId;
  readonly groups: readonly VerifiedGroup[];
  /** All corruption found, including that in Raft groups. */
  readonly damages: readonly Corruption[];
  /** Findings that are not corruption. */
  readonly notes: readonly string[];
}

/**
 * Checks every record, header, footer, marker and hard state of a stopped node, and their consistency. It reports all
 * corruption and changes nothing.
 *
 * @example
 * const { damages } = await verifyNode({ dataDir: './data', actor: 1 });
 */
export async function verifyNode(
  node: StoppedNodeAddress,
  onProgress: OnProgress = () => undefined,
): Promise<Verification> {
  return await withLockedNode(node, async ({ path, actor, scratchPath }) => {
    const damages: Corruption[] = [];
    const notes: string[] = [];
    const identity = await verifyNodeFiles(path, actor, damages, notes);
    for (const folder of await listQuarantineDirectories(path))
      notes.push(`${folder.path} was quarantined; it may hold the only copy of a stream`);
    const names = (await listIfPresent(nodeDisk, groupsPathOf(path))) ?? [];
    for (const name of names)
      if (isUnfinished(name) || isRemoved(name))
        notes.push(`${join(groupsPathOf(path), name)} is left over; the next start removes it`);
    damages.push(...(await quarantinedIn(groupsPathOf(path), names)));
    const journaled = await verifyJournal(groupsPathOf(path), identity, damages);
    const groups: VerifiedGroup[] = [];
    for (const group of groupIdsAmong(names)) {
      const view = await viewGroup(nodeDisk, join(groupsPathOf(path), String(group)), group, identity?.stampedBoot);
      groups.push(await new GroupVerification(view, scratchPath, onProgress).run(journaled));
      notes.push(...(await verifyIndex(view)));
      for (const name of await nodeDisk.list(view.path))
        if (/^segments-rebuil(ding|t)$/.test(name))
          notes.push(`${join(view.path, name)} is left over from a repair; the next start removes or installs it`);
        else if (name === 'segments-copied')
          notes.push(`${join(view.path, name)} is left over; the next start removes it`);
    }
    if (identity?.clusterId !== undefined && groups.length === 0)
      damages.push({
        file: groupsPathOf(path),
        what: `missing, but the node belongs to cluster ${identity.clusterId}`,
        remedy: 'replace',
      });
    else if (identity !== undefined && needsMigration(identity))
      notes.push(`${path} was written by release 0.1.0a; the next start migrates it`);
    else if (identity?.clusterId !== undefined)
      for (const group of missingGroups(groupIdsAmong(names)))
        damages.push({
          file: join(groupsPathOf(path), String(group)),
          what: 'missing, but every member requires it',
          remedy: 'replace',
        });
    for (const { name } of lostEntries(names, identity?.expectedFiles)) {
      const file = join(groupsPathOf(path), name);
      if (!damages.some((damage) => damage.file === file || damage.file === groupsPathOf(path)))
        damages.push({ file, what: 'missing, but this node had a replica there', remedy: 'replace' });
    }
    return {
      path,
      actor,
      groups,
      damages: [...damages, ...groups.flatMap((group) => group.damages)],
      notes: [...notes, ...groups.flatMap((group) => group.notes)],
    };
  });
}

/** The index is derived from the log, so its corruption is only a note. */
async function verifyIndex({ path, segments = [] }: GroupView): Promise<string[]> {
  const [first] = segments.flatMap(({ header, isFirst }) => (isFirst ? (contentOf(header) ?? []) : []));
  if (first === undefined) return [];
  const directory = join(path, 'index');
  const index = { removedThrough: () => first.before.index };
  const fault = await findIndexFault(new UncachedIndexReader(directory), index);
  if (fault === undefined) return [];
  return [`the index in ${directory} is corrupt (${fault.message}); no events are lost, and the node rebuilds it`];
}

async function quarantinedIn(groupsPath: string, names: readonly string[]): Promise<Corruption[]> {
  return [...(await readQuarantineNotes(nodeDisk, groupsPath, names))].map(([group, { path, reason }]) => ({
    file: join(groupsPath, String(group)),
    what: `quarantined in ${path} and not yet replaced: ${reason}`,
    remedy: 'replace',
  }));
}

/** Returns the node's identity, if it is readable. */
async function verifyNodeFiles(
  path: string,
  actor: ActorId,
  damages: Corruption[],
  notes: string[],
): Promise<NodeIdentity | undefined> {
  const note = (file: string, remedy: RepairAction) => (error: unknown) => {
    rethrowEnvironmentFailure(error);
    damages.push({ file, what: FileError.problemOf(error, file), remedy });
    return undefined;
  };
  const file = identityPath(path);
  const identity = await requireIdentity(path).catch(note(file, 'replace'));
  if (identity !== undefined && identity.actor !== actor)
    damages.push({ file, what: `it belongs to actor ${identity.actor}`, remedy: 'replace' });
  const plan = await readPlan(nodeDisk, path).catch(note(join(path, 'recovery'), 'replace'));
  if (plan !== undefined)
    notes.push('a recovery or repair was interrupted: run "flotilla cluster recover" or "flotilla repair" again');
  const groupsPath = groupsPathOf(path);
  for (const name of (await listIfPresent(nodeDisk, groupsPath)) ?? [])
    await new Tombstones(nodeDisk, groupsPath, identity).load([name]).catch(note(join(groupsPath, name), 'replace'));
  // The node recreates this file from the log and from subsequent handshakes.
  await readKnownMembers(nodeDisk, path).catch(note(join(path, 'known-members'), 'start'));
  return identity;
}

/** Returns the journal's records, or none if it is corrupt. */
async function verifyJournal(
  groupsPath: string,
  identity: NodeIdentity | undefined,
  damages: Corruption[],
): Promise<JournaledRecords> {
  try {
    return await readJournal(nodeDisk, groupsPath, identity);
  } catch (error) {
    if (error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED') throw error;
    rethrowEnvironmentFailure(error);
    const file = journalPath(groupsPath);
    damages.push({ file, what: FileError.problemOf(error, file), remedy: 'replace' });
    return new Map();
  }
}

async function requireIdentity(path: string): Promise<NodeIdentity> {
  const identity = await readCurrentIdentity(path);
  if (identity === undefined) throw new Error('missing');
  return identity;
}
