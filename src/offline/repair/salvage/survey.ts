import { join } from 'node:path';
import { actorId, type GroupId, groupId, LIMITS } from '../../../base/index.ts';
import { CLUSTER_GROUP, CLUSTER_GROUP_NAME } from '../../../cluster/index.ts';
import type { LogRecord } from '../../../codecs/index.ts';
import { DEFAULT_STREAM } from '../../../event/index.ts';
import {
  type Backups,
  type CatalogueEntry,
  ClusterMachine,
  type ClusterState,
  encodeContent,
  type NewStream,
  streamNamed,
  streamOf,
} from '../../../state-machines/cluster/index.ts';
import { groupIdsAmong } from '../../../storage/directory/index.ts';
import { nodeDisk } from '../../../storage/level/index.ts';
import { DEFAULT_GROUP, incarnationOf } from '../../../stream/index.ts';
import { viewGroup } from '../../inspect/group-view.ts';
import { incarnationIn, ReplicaCopy } from './replica-copy.ts';
import type { Sources } from './replica-folder.ts';
import { SalvagedLog } from './salvaged-log.ts';

/** The cluster's state according to all surviving copies of group 0. */
export interface Survey {
  readonly log: SalvagedLog | undefined;
  /** Its catalogue always lists `default`. Replicas whose entry was lost are listed as `recovered-GROUP`. */
  readonly state: ClusterState;
  readonly backups: Backups;
  readonly hasUnlistedStreams: boolean;
  /** False if changes to streams or accounts may be missing. */
  readonly isComplete: boolean;
}

/**
 * Combines the replicas of a Raft group. Quarantined data can predate a recovery, so only one incarnation is used: that
 * of the target node's current replica, or else `expected`.
 */
export async function logOf({ folders }: Sources, group: GroupId, expected = ''): Promise<SalvagedLog | undefined> {
  const copies: ReplicaCopy[] = [];
  let wanted = expected;
  for (const folder of folders.filter(
    ({ names, journaled }) => names.includes(String(group)) || journaled.get(group)?.length,
  )) {
    const copy = await ReplicaCopy.open(folder, group);
    const incarnation = incarnationIn(copy.view) ?? wanted;
    if (folder === folders[0] || wanted === '') wanted = incarnation;
    if (incarnation === wanted && !(copy.isReplacement && copy.last.index === 0)) copies.push(copy);
  }
  return await SalvagedLog.of(copies);
}

export async function surveyCluster(sources: Sources): Promise<Survey> {
  const { clusterId, folders } = sources;
  const log = await logOf(sources, CLUSTER_GROUP, clusterId && incarnationOf(clusterId, CLUSTER_GROUP_NAME));
  const { machine, hasGaps } = log ? await replay(log, sources) : { machine: ClusterMachine.initial(), hasGaps: true };
  const { state, backups } = machine;
  // If a deletion record was lost, a name can appear twice. Keep only the newest stream of each name.
  const streams = [...new Map(state.streams.map((entry) => [entry.name.toLowerCase(), entry])).values()];
  const listed = new Set([CLUSTER_GROUP, DEFAULT_GROUP, ...streams.map(({ group }) => group)]);
  const unlisted = [...new Set(folders.flatMap(({ names }) => groupIdsAmong(names)))].filter(
    (group) => !listed.has(group) && (hasGaps || group >= state.nextGroup),
  );
  streams.push(...unlisted.map((group) => entryForUnlisted(group, state)));
  if (streamOf(state, DEFAULT_GROUP) === undefined)
    streams.push({ name: DEFAULT_STREAM, group: DEFAULT_GROUP, incarnation: '' });
  streams.sort((left, right) => left.group - right.group);
  return {
    log,
    state: { ...state, streams, nextGroup: groupId(Math.max(state.nextGroup, (streams.at(-1)?.group ?? 0) + 1)) },
    backups,
    hasUnlistedStreams: unlisted.length > 0,
    isComplete: !hasGaps && log?.best.isLastKnown === true,
  };
}

export function clusterMachineAt(index: number, state: ClusterState): ClusterMachine {
  return ClusterMachine.decode(encodeContent({ index, ...state }));
}

async function replay(log: SalvagedLog, sources: Sources): Promise<{ machine: ClusterMachine; hasGaps: boolean }> {
  const { before, state } = log.start;
  let machine = state ? ClusterMachine.decode(state) : clusterMachineAt(before.index, ClusterMachine.initial().state);
  let hasGaps = log.isStateLost;
  let groups: ReadonlyMap<string, GroupId> | undefined;
  for await (const { record, isUnreadable } of log.records()) {
    hasGaps ||= isUnreadable;
    if (hasGaps && record.kind === 'stream') {
      groups ??= await groupsByIncarnation(sources);
      machine = preparedFor(record, machine, groups);
    }
    machine.apply(record);
  }
  return { machine, hasGaps: hasGaps || machine.appliedIndex < log.best.last.index };
}

/**
 * Raft group ids are assigned in order of creation, so after a lost record the id must come from the stored replicas.
 */
function preparedFor(
  { payload }: LogRecord,
  { appliedIndex, state }: ClusterMachine,
  groups: ReadonlyMap<string, GroupId>,
): ClusterMachine {
  const { incarnation } = JSON.parse(Buffer.from(payload).toString()) as NewStream;
  const taken = new Set([DEFAULT_GROUP, ...groups.values()]);
  let free = state.nextGroup;
  while (taken.has(free)) free = groupId(free + 1);
  // Stream placement needs at least one member, so add a placeholder. The recovery replaces it.
  const members = state.members.length > 0 ? state.members : [{ actor: actorId(0), instance: '', address: '' }];
  return clusterMachineAt(appliedIndex, { ...state, members, nextGroup: groups.get(incarnation) ?? free });
}

async function groupsByIncarnation({ folders }: Sources): Promise<Map<string, GroupId>> {
  const groups = new Map<string, GroupId>();
  for (const { path, names } of folders)
    for (const group of groupIdsAmong(names))
      groups.set(incarnationIn(await viewGroup(nodeDisk, join(path, String(group)), group)) ?? '', group);
  return groups;
}

function entryForUnlisted(group: GroupId, state: ClusterState): CatalogueEntry {
  let name = `recovered-${group}`;
  while (streamNamed(state, name) !== undefined) name += '_';
  const placement = { wanted: LIMITS.streamReplicasDefault, replicas: [], leader: actorId(0), founders: [], later: [] };
  return { name, group, incarnation: '', placement };
}
