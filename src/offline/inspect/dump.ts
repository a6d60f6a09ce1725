import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Counter, counter, FlotillaError, type GroupId, type LogIndex, logIndex } from '../../base/index.ts';
import { CLUSTER_GROUP } from '../../cluster/index.ts';
import { batchesOf, type EventJson, eventsOf, eventToJson, type LogRecord, sha256Hex } from '../../codecs/index.ts';
import { DEFAULT_STREAM, ERASED_NAMESPACE, type Event, type EventId, formatEventId } from '../../event/index.ts';
import { isOnlyVoter } from '../../raft/index.ts';
import { ClusterMachine, type ClusterState, isHeldBy, streamNamed } from '../../state-machines/cluster/index.ts';
import { type Erased, StreamMachine } from '../../state-machines/stream/index.ts';
import { groupsPathOf, newIdentity, readCurrentIdentity, readIdentity } from '../../storage/directory/index.ts';
import { rethrowEnvironmentFailure } from '../../storage/disk/index.ts';
import { nodeDisk, pathExists, withMirror } from '../../storage/level/index.ts';
import { JOURNAL_NAMES, quarantineNotePath, readJournal } from '../../storage/log/index.ts';
import { DEFAULT_GROUP, type StreamLog } from '../../stream/index.ts';
import { needsMigration } from '../../upgrade/index.ts';
import { erasedBy } from '../erased-data.ts';
import { type LockedNode, type StoppedNodeAddress, withLockedNode } from '../locked-node.ts';
import { clusterStateIn, openFolder, recordsBetween } from '../new-cluster-membership.ts';

/** The last event of a dump: its counter and, optionally, its actor id. */
export type DumpEnd = Pick<EventId, 'counter'> & Partial<EventId>;

export interface DumpOptions extends StoppedNodeAddress {
  /** The stream's name, or its Raft group id, which does not need the catalogue. */
  readonly stream: string | GroupId;
  /** The last event, which may be past the node's commit index. Default: the last event known to be committed. */
  readonly through: DumpEnd | undefined;
}

export interface DumpSink {
  begin(stream: { readonly incarnation: string }): Promise<void>;
  /** Resolves with false to stop the dump. */
  events(events: readonly EventJson[]): Promise<boolean>;
}

/** Reports on events past the node's commit index. */
export interface DumpedEnd {
  /** True if `through` included events past the commit index. */
  readonly beyondCommit: boolean;
  /** True if events past the commit index were omitted. */
  readonly leftOut: boolean;
}

/**
 * Reads and verifies a stopped node's replica without changing it. Rejects with DATA_LOSS at the first corruption, and
 * with INVALID_ARGUMENT if the node is missing or running.
 *
 * @example
 * await dumpNode({ dataDir: './data', actor: 1, stream: 'default', through: undefined }, sink);
 */
export async function dumpNode({ stream, through, ...node }: DumpOptions, sink: DumpSink): Promise<DumpedEnd> {
  return await withStoppedStream({ ...node, stream }, async (log, commitIndex) => {
    const { incarnation, begin, tail } = log.recovered;
    const firstCounter = await firstDelivered(log, commitIndex);
    const erased = await unpurged(log);
    await sink.begin({ incarnation });
    let last: Counter = counter(firstCounter - 1);
    let beyondCommit = false;
    for await (const record of recordsBetween(log, begin.index, through === undefined ? commitIndex : tail.index)) {
      if (through !== undefined && last >= through.counter) break;
      if (record.kind !== 'events' || record.firstCounter + record.eventCount <= firstCounter) continue;
      beyondCommit ||= record.index > commitIndex;
      if (!(await sink.events(eventsBetween(record, firstCounter, through, erased))))
        return { beyondCommit, leftOut: false };
      last = counter(record.firstCounter + record.eventCount - 1);
    }
    requireReached(through, last);
    return { beyondCommit, leftOut: through === undefined && (await hasEventsAfter(log, commitIndex)) };
  });
}

async function hasEventsAfter(log: StreamLog, index: LogIndex): Promise<boolean> {
  const { begin, tail } = log.recovered;
  for await (const { eventCount } of recordsBetween(log, logIndex(Math.max(index, begin.index)), tail.index))
    if (eventCount > 0) return true;
  return false;
}

/**
 * Opens a stopped node's replica of a stream as startup would, without changing it. `action` also receives the known
 * commit index. That comes from the marker, but records written while the node was the only voter count as committed
 * too.
 */
export async function withStoppedStream<Result>(
  { stream = DEFAULT_STREAM, ...node }: StoppedNodeAddress & { readonly stream?: string | GroupId },
  action: (log: StreamLog, commitIndex: LogIndex) => Promise<Result>,
): Promise<Result> {
  return await withLockedNode(node, async (held) => {
    const group = typeof stream === 'number' ? stream : await groupNamed(stream, held);
    return await withStoppedGroup(group, held, async (log) => {
      const { memberships, tail, commitIndex } = log.recovered;
      const committed = memberships.map(({ membership }, at) =>
        isOnlyVoter(membership, held.actor) ? (memberships[at + 1]?.index ?? tail.index + 1) - 1 : 0,
      );
      return await action(log, logIndex(Math.max(commitIndex, ...committed)));
    });
  });
}

export async function withStoppedGroup<Result>(
  group: GroupId,
  { path, actor, scratchPath }: LockedNode,
  action: (log: StreamLog) => Promise<Result>,
): Promise<Result> {
  // The log may be intact even if the identity is corrupt.
  const found = await readCurrentIdentity(path).catch(rethrowEnvironmentFailure);
  const identity = { ...(found ?? newIdentity(actor)), clusterId: '' };
  const groupsPath = groupsPathOf(path);
  const mirrorPath = groupsPathOf(scratchPath);
  if (await pathExists(quarantineNotePath(groupsPath, group)))
    throw new FlotillaError(
      'DATA_LOSS',
      `group ${group} in ${groupsPath} is quarantined; read it with "flotilla salvage"`,
    );
  // Read the journal in place first, so that an error shows the original path instead of the mirror's.
  await readJournal(nodeDisk, groupsPath, found);
  return await withMirror(join(groupsPath, String(group)), join(mirrorPath, String(group)), async () => {
    for (const name of JOURNAL_NAMES)
      if (await pathExists(join(groupsPath, name))) await copyFile(join(groupsPath, name), join(mirrorPath, name));
    const storage = await openFolder({ path: scratchPath, identity, disk: nodeDisk });
    try {
      return await action(storage.group(group));
    } finally {
      await storage.close();
    }
  });
}

/** Returns the cluster state stored on a stopped node. Rejects if its log of group 0 is corrupt. */
export async function storedClusterState(held: LockedNode): Promise<ClusterState> {
  const identity = await readIdentity(held.path).catch(rethrowEnvironmentFailure);
  if (identity !== undefined && needsMigration(identity)) return ClusterMachine.initial().state;
  return await withStoppedGroup(CLUSTER_GROUP, held, clusterStateIn);
}

/** Looks up a stream's Raft group in the node's catalogue. Throws NOT_FOUND if the node has no replica of it. */
export async function groupNamed(stream: string, held: LockedNode): Promise<GroupId> {
  if (stream === DEFAULT_STREAM) return DEFAULT_GROUP;
  const entry = streamNamed(await storedClusterState(held), stream);
  if (entry !== undefined && isHeldBy(entry, held.actor)) return entry.group;
  throw new FlotillaError('NOT_FOUND', `stream: this node has no stream ${JSON.stringify(stream)}`);
}

/** Returns the counter of the first retained event. The first segment may still contain expired events. */
async function firstDelivered(log: StreamLog, commitIndex: LogIndex): Promise<Counter> {
  const state = StreamMachine.decode(log.recovered.state);
  for await (const record of recordsBetween(log, state.appliedIndex, commitIndex)) state.apply(record, sha256Hex);
  return state.begin.firstCounter;
}

/**
 * Returns the erasures that are not purged yet. This includes those past the known commit index, which can be older
 * than the node's last acknowledgement.
 */
function unpurged(log: StreamLog): Promise<Erased | undefined> {
  const { begin, tail, state } = log.recovered;
  const { erasureIndex, appliedIndex } = StreamMachine.decode(state);
  const purgedThrough = log.purge?.through ?? 0;
  const after = erasureIndex > purgedThrough ? Math.max(begin.index, purgedThrough) : appliedIndex;
  return erasedBy(recordsBetween(log, logIndex(after), tail.index));
}

/** Throws if a dump ended before the requested event. */
export function requireReached(through: DumpEnd | undefined, lastCounter: number): void {
  if (through === undefined || lastCounter >= through.counter) return;
  throw new FlotillaError(
    'NOT_FOUND',
    `through: this replica ends at counter ${lastCounter}, before ${through.counter}`,
  );
}

function eventsBetween(
  record: LogRecord,
  firstCounter: Counter,
  through: DumpEnd | undefined,
  erased?: Erased,
): EventJson[] {
  const all = batchesOf(record).flatMap((batch) => eventsOf(batch).filter(({ id }) => id.counter >= firstCounter));
  const events = through === undefined ? all : all.filter(({ id }) => id.counter <= through.counter);
  for (const { id } of events) requireSameActor(through, id);
  const isErased = ({ id, namespace }: Event): boolean =>
    namespace === ERASED_NAMESPACE || erased?.counters.has(id.counter) === true;
  return events.filter((event) => !isErased(event)).map(eventToJson);
}

/** Throws if the event's actor id differs from the requested one, which indicates a different history. */
export function requireSameActor(through: DumpEnd | undefined, id: EventId): void {
  if (through?.actor === undefined || through.counter !== id.counter || through.actor === id.actor) return;
  throw new FlotillaError(
    'POSITION_MISMATCH',
    `through: event ${id.counter} of this copy is ${formatEventId(id)}; is it the id of another stream?`,
  );
}
