import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type ActorId,
  type Counter,
  counter,
  type GroupId,
  type LogIndex,
  logIndex,
  type Member,
  messageOf,
  type Term,
} from '../../base/index.ts';
import type { LogTail, Membership } from '../../codecs/index.ts';
import { DEFAULT_STREAM } from '../../event/index.ts';
import type { HardState } from '../../raft/index.ts';
import { type ClusterState, streamOf } from '../../state-machines/cluster/index.ts';
import {
  groupIdsAmong,
  groupsPathOf,
  type NodeIdentity,
  type Predecessor,
  readIdentity,
} from '../../storage/directory/index.ts';
import { listIfPresent, rethrowEnvironmentFailure, unlessDataLoss } from '../../storage/disk/index.ts';
import { nodeDisk } from '../../storage/level/index.ts';
import { hardStateOf, type Marker, readJournal } from '../../storage/log/index.ts';
import { DEFAULT_GROUP } from '../../stream/index.ts';
import { type StoppedNodeAddress, withLockedNode } from '../locked-node.ts';
import { storedClusterState } from './dump.ts';
import { contentOf, type Found, type FoundSegment, viewGroup } from './group-view.ts';
import { SegmentScan } from './segment-scan.ts';

/** A summary of a stopped node's directory, based on its metadata files and open segments. */
export interface InspectedNode {
  readonly path: string;
  readonly actor: ActorId;
  /** An error description if the identity is unreadable. */
  readonly identity: ShownIdentity | string;
  readonly groups: readonly InspectedGroup[];
  readonly bytes: number;
}

export interface InspectedGroup {
  readonly group: GroupId;
  /** The stream's name. Undefined for the cluster's own Raft group or if the catalogue is unreadable. */
  readonly stream: string | undefined;
  readonly incarnation: string | undefined;
  readonly hardState: HardState | string;
  readonly marker: Marker | string;
  /** The latest membership in the log. */
  readonly membership: InspectedMembership | undefined;
  readonly segments: readonly InspectedSegment[];
  /** The last record's index, if a crash left it only in the journal. */
  readonly journaledThrough?: LogIndex;
}

/** A Raft group's membership, with the addresses and the active version that the cluster has recorded. */
export interface InspectedMembership extends Membership {
  /** An unknown address is empty. */
  readonly members: readonly Member[];
  readonly activeVersion?: number;
}

export interface InspectedSegment {
  readonly sequence: number;
  /** `ahead` is an empty segment created in advance. */
  readonly state: 'sealed' | 'open' | 'ahead' | 'damaged';
  /** Describes the corruption, if any. */
  readonly why?: string | undefined;
  /** Absent if the segment is empty. */
  readonly records?: { readonly from: LogIndex; readonly to: LogIndex } | undefined;
  readonly counters?: { readonly from: Counter; readonly to: Counter } | undefined;
  readonly terms?: { readonly from: Term; readonly to: Term } | undefined;
  /** Absent in the segment that starts at record 1, or if its checkpoint was not due yet or was thinned. */
  readonly checkpoint?: InspectedCheckpoint | undefined;
  /** The total size of its files. */
  readonly bytes: number;
}

/** The stream's state as of the record before a segment's first. */
export interface InspectedCheckpoint {
  readonly index: LogIndex;
  readonly term: Term;
  readonly sound: boolean;
  /** Describes the corruption, if any. */
  readonly why?: string;
}

/**
 * Summarizes a stopped node without changing it. It reads only the headers and footers of sealed segments; use
 * `verifyNode` for a full check.
 *
 * @example
 * const { groups } = await inspectNode({ dataDir: './data', actor: 1 });
 */
export async function inspectNode(node: StoppedNodeAddress): Promise<InspectedNode> {
  return await withLockedNode(node, async (held) => {
    const { path, actor, scratchPath } = held;
    // If the catalogue is corrupt, the Raft groups are shown by id only.
    const cluster = await storedClusterState(held).catch(rethrowEnvironmentFailure);
    const streams = cluster?.streams ?? [];
    const names = (await listIfPresent(nodeDisk, groupsPathOf(path))) ?? [];
    // Reporting a corrupt journal is left to `verifyNode`.
    const journaled = await unlessDataLoss(readJournal(nodeDisk, groupsPathOf(path)));
    const groups: InspectedGroup[] = [];
    for (const group of groupIdsAmong(names)) {
      const found = await inspectGroup(join(groupsPathOf(path), String(group)), group, scratchPath, cluster);
      const last = journaled?.get(group)?.at(-1)?.index;
      const isAhead = last !== undefined && found.segments.every(({ records }) => (records?.to ?? 0) < last);
      const stream = group === DEFAULT_GROUP ? DEFAULT_STREAM : streamOf({ streams }, group)?.name;
      groups.push({ ...found, stream, ...(isAhead && { journaledThrough: last }) });
    }
    return { path, actor, identity: await identityOf(path), groups, bytes: await bytesIn(path) };
  });
}

/** A node's identity without the keys that would allow impersonating it. */
export type ShownIdentity = Omit<NodeIdentity, 'secret' | 'predecessor'> & {
  readonly format: number;
  readonly predecessor?: Omit<Predecessor, 'secret'>;
};

async function identityOf(path: string): Promise<ShownIdentity | string> {
  try {
    const identity = await readIdentity(path);
    if (identity === undefined) return 'missing';
    const { secret: _, predecessor, ...shown } = { format: 1, ...identity };
    if (predecessor === undefined) return shown;
    const { secret: __, ...former } = predecessor;
    return { ...shown, predecessor: former };
  } catch (error) {
    rethrowEnvironmentFailure(error);
    return messageOf(error);
  }
}

async function inspectGroup(
  path: string,
  group: GroupId,
  scratchPath: string,
  cluster: ClusterState | undefined,
): Promise<Omit<InspectedGroup, 'stream'>> {
  const view = await viewGroup(nodeDisk, path, group);
  const segments: InspectedSegment[] = [];
  let membership: Membership | undefined;
  let incarnation: string | undefined;
  const hardState = shown(view.hardState.newest);
  for (const found of view.segments ?? []) {
    const { row, latest } = await inspectSegment(found, scratchPath);
    segments.push(row);
    membership = latest ?? membership;
    incarnation ??= contentOf(found.header)?.incarnation;
  }
  return {
    group,
    incarnation,
    hardState: typeof hardState === 'string' ? hardState : hardStateOf(hardState),
    marker: shown(view.marker.newest),
    membership: membership && withClusterFields(membership, cluster),
    segments,
  };
}

function withClusterFields(membership: Membership, cluster: ClusterState | undefined): InspectedMembership {
  const members = membership.members.map((entry) => ({
    address: cluster?.members.find(({ actor }) => actor === entry.actor)?.address ?? '',
    ...entry,
  }));
  return { ...(cluster && { activeVersion: cluster.activeVersion }), ...membership, members };
}

function shown<Content>(found: Found<Content>): Content | string {
  if (found.kind === 'sound') return found.content;
  return found.kind === 'missing' ? 'missing' : messageOf(found.why);
}

async function inspectSegment(
  found: FoundSegment,
  scratchPath: string,
): Promise<{ row: InspectedSegment; latest: Membership | undefined }> {
  const { sequence, directory, header, footer, checkpoint, isEmpty } = found;
  const bytes = await bytesIn(directory);
  if (header.kind === 'missing' && isEmpty) return { row: { sequence, state: 'ahead', bytes }, latest: undefined };
  if (header.kind !== 'sound')
    return { row: { sequence, state: 'damaged', why: `header: ${String(shown(header))}`, bytes }, latest: undefined };
  const { before, membership } = header.content;
  let summary = contentOf(footer);
  let why: string | undefined;
  if (summary === undefined) {
    const scan = new SegmentScan(before, () => undefined);
    try {
      await scan.run(directory, scratchPath);
    } catch (error) {
      rethrowEnvironmentFailure(error);
      why = messageOf(error);
    }
    const [damage] = scan.damages;
    if (damage !== undefined) why = `record ${damage.from}: ${damage.what}`;
    summary = scan.contents;
  }
  const { tail, termStarts, memberships } = summary;
  const { index, term } = before;
  // The first record may start a new term.
  const firstTerm = termStarts[0]?.index === index + 1 ? termStarts[0].term : term;
  const hasRecords = tail.index > index;
  const hasEvents = tail.nextCounter > before.nextCounter;
  const row: InspectedSegment = {
    sequence,
    state: why !== undefined ? 'damaged' : footer.kind === 'sound' ? 'sealed' : 'open',
    why,
    records: hasRecords ? { from: logIndex(index + 1), to: tail.index } : undefined,
    terms: hasRecords ? { from: firstTerm, to: tail.term } : undefined,
    counters: hasEvents ? { from: before.nextCounter, to: counter(tail.nextCounter - 1) } : undefined,
    checkpoint: inspectCheckpoint(before, checkpoint),
    bytes,
  };
  return { row, latest: memberships.at(-1)?.membership ?? membership };
}

function inspectCheckpoint({ index, term }: LogTail, found: Found<true>): InspectedCheckpoint | undefined {
  if (found.kind === 'missing') return undefined;
  return found.kind === 'sound'
    ? { index, term, sound: true }
    : { index, term, sound: false, why: messageOf(found.why) };
}

async function bytesIn(path: string): Promise<number> {
  let bytes = 0;
  for (const entry of await readdir(path, { withFileTypes: true })) {
    const child = join(path, entry.name);
    bytes += entry.isDirectory() ? await bytesIn(child) : (await stat(child)).size;
  }
  return bytes;
}
