import { type ActorId, type GroupId, type LogIndex, logIndex, term } from '../../base/index.ts';
import type { ReplicationOptions } from '../../cluster/index.ts';
import type { LogRecord, LogTail } from '../../codecs/index.ts';
import type { Configuration, HardState } from '../../raft/index.ts';
import type { GroupObserver, HostedGroup, PersistRequest, RecoveredGroup } from '../../raft-group/index.ts';
import type { StateMachine } from '../../state-machines/index.ts';
import type { LevelStorage } from '../../storage/index.ts';
import type { Stream } from '../../stream/index.ts';
import { Violation } from './violation.ts';

/** The part of a running replica that is common to all Raft groups. */
export interface RunningGroup extends HostedGroup {
  readonly state: { readonly appliedIndex: LogIndex; readonly machine: StateMachine };
  matchIndexes(): ReadonlyMap<ActorId, LogIndex> | undefined;
}

/** All records of a run, by index and checksum. Checksums are chained, so each identifies the whole log prefix. */
export type KnownRecords = Map<string, LogRecord>;

/**
 * An external view of one replica for the invariants: the log as its process sees it, and the writes that its storage
 * has confirmed as durable. The record with index i is at array position i - 1.
 */
export class ObservedReplica {
  readonly id: GroupId;
  readonly actor: ActorId;
  /** The log of the running process, or of the last one if the node is down. */
  records: LogRecord[] = [];
  /** The records that storage has confirmed. They must survive any crash. */
  stored: LogRecord[] = [];
  storedHardState: HardState = { term: term(0), vote: undefined };
  /** The writes in flight. */
  private writing: PersistRequest[] = [];
  /** Set while the replica is running. `stream` is set too if the Raft group belongs to a stream. */
  group: RunningGroup | undefined;
  stream: Stream | undefined;
  /** The lowest index that the last step wrote, or Infinity if it wrote none. */
  changedFrom = Number.POSITIVE_INFINITY;
  /** The Raft configuration before the last step. */
  configurationBefore: Configuration = { voters: [], outgoing: [], learners: [] };
  /** The number of log truncations and installed snapshots and copies in the last step. */
  truncations = 0;
  snapshots = 0;
  copies = 0;
  /** The start of the log and the quiescence flag after the previous step. */
  beginIndex = 0;
  isQuiesced = false;
  private readonly known: KnownRecords;
  replicaId: number | undefined;
  /** The stored records of this node's quarantined replicas, by replica id. Their acknowledgements may still arrive. */
  private readonly quarantined = new Map<number | undefined, readonly LogRecord[]>();

  constructor(id: GroupId, actor: ActorId, known: KnownRecords) {
    this.id = id;
    this.actor = actor;
    this.known = known;
  }

  /** Whether it is the leader and has committed a record of its own term. */
  get isEstablishedLeader(): boolean {
    const { group } = this;
    return group?.role === 'leader' && this.records[group.commitIndex - 1]?.term === group.term;
  }

  /** The durable records of this node's replica with the given id. */
  storedBy(replicaId: number | undefined): readonly LogRecord[] {
    return replicaId === this.replicaId ? this.stored : (this.quarantined.get(replicaId) ?? []);
  }

  observer(): GroupObserver {
    const ignored = (): void => undefined;
    return {
      appended: (record) => this.appended(record),
      replaced: (before) => this.replaced(before),
      copied: (_, tail) => this.copied(tail),
      roleChanged: ignored,
      campaigned: ignored,
      persisted: ignored,
      committed: ignored,
      outcomeUnknown: ignored,
    };
  }

  describe(): string {
    const { group } = this;
    if (group === undefined) return 'starting';
    const { role, term: current, commitIndex, tail, membership } = group;
    const from = membership.outgoing.length > 0 ? ` outgoing ${membership.outgoing}` : '';
    const learning = membership.learners.length > 0 ? ` learners ${membership.learners}` : '';
    const log = `log ${commitIndex}/${tail.index}`;
    return `${role} of group ${this.id} term ${current} ${log} voters ${membership.voters}${from}${learning}`;
  }

  /** Called when the process ends. */
  ended(): void {
    this.group = undefined;
    this.stream = undefined;
  }

  private appended(record: LogRecord): void {
    this.known.set(`${record.index} ${record.checksum}`, record);
    if (record.index <= this.records.length) {
      this.records.length = record.index - 1;
      this.truncations++;
    }
    this.records.push(record);
    this.changedFrom = Math.min(this.changedFrom, record.index);
  }

  /** Called when a snapshot replaces the log, which then has the leader's history up to the snapshot. */
  private replaced(before: LogTail): void {
    const history = this.historyOf(before);
    this.changedFrom = Math.min(this.changedFrom, 1 + sharedBy(this.records, history));
    this.records = history;
    this.snapshots++;
  }

  private copied(tail: LogTail): void {
    const history = this.historyOf(tail);
    this.changedFrom = Math.min(this.changedFrom, 1 + sharedBy(this.records, history));
    this.records = history;
    this.copies++;
  }

  requested(requests: readonly PersistRequest[]): void {
    this.writing.push(...requests.filter(({ group }) => group === this.id));
  }

  persisted(requests: readonly PersistRequest[]): void {
    this.writing = this.writing.filter((request) => !requests.includes(request));
    for (const { group, snapshot, truncateAfter, records, hardState, copy } of requests) {
      if (group !== this.id) continue;
      if (hardState !== undefined) this.storedHardState = hardState;
      if (snapshot !== undefined) this.stored = this.historyOf(snapshot.before);
      if (truncateAfter !== undefined) this.stored.length = Math.min(this.stored.length, truncateAfter);
      for (const record of records) this.stored.push(record);
      if (copy?.isInstalled === true) this.stored = this.historyOf(copy.tail);
    }
  }

  /**
   * Checks the state that a process recovered from disk. It must include every confirmed write, may include writes that
   * were in flight, and must include nothing else. Returns true if the previous process had records that are now lost.
   */
  recovered({ hardState, tail, replica }: RecoveredGroup): boolean {
    if (replica !== this.replicaId) this.replaceWith(replica);
    const property = 'confirmed writes survive crashes';
    const requested = this.writing.flatMap((request) => request.hardState ?? []);
    if (
      ![this.storedHardState, ...requested].some((each) => each.term === hardState.term && each.vote === hardState.vote)
    ) {
      throw new Violation(
        property,
        `node ${this.actor} had stored term ${this.storedHardState.term} with vote ${this.storedHardState.vote}; ` +
          `it recovered term ${hardState.term} with vote ${hardState.vote}`,
      );
    }
    const found = this.historyOf(tail);
    const kept = Math.min(this.stored.length, ...this.writing.map((request) => this.keptBy(request)));
    const last = this.stored[kept - 1];
    if (last !== undefined && found[kept - 1]?.checksum !== last.checksum) {
      throw new Violation(
        property,
        `node ${this.actor} had stored record ${kept} of term ${last.term}; its log now ends at ${tail.index}`,
      );
    }
    const before = this.records.at(-1);
    const lost = before !== undefined && found[before.index - 1]?.checksum !== before.checksum;
    this.writing = [];
    this.storedHardState = hardState;
    this.stored = found;
    this.records = [...found];
    this.changedFrom = 1;
    return lost;
  }

  /** Only a replica with a new id may start without its predecessor's votes and acknowledged records. */
  private replaceWith(replicaId: number | undefined): void {
    if (this.quarantined.has(replicaId))
      throw new Violation('a replica id is never reused', `node ${this.actor} reused replica id ${replicaId}`);
    this.quarantined.set(this.replicaId, this.stored);
    this.replicaId = replicaId;
    this.records = [];
    this.stored = [];
    this.writing = [];
    this.storedHardState = { term: term(0), vote: undefined };
  }

  /** The number of stored records that must survive, whether or not this write completed. */
  private keptBy({ snapshot, truncateAfter }: PersistRequest): number {
    if (snapshot !== undefined) return sharedBy(this.stored, this.historyOf(snapshot.before));
    return truncateAfter ?? Number.POSITIVE_INFINITY;
  }

  /** Reconstructs the full log that ends at `tail`, including any compacted prefix. */
  private historyOf(tail: { readonly index: LogIndex; readonly checksum: number }): LogRecord[] {
    const found: LogRecord[] = [];
    for (let { index, checksum } = tail; index > 0; index = logIndex(index - 1)) {
      const record = this.known.get(`${index} ${checksum}`);
      if (record === undefined)
        throw new Violation(
          'logs contain only submitted records',
          `node ${this.actor} recovered unknown record ${index}`,
        );
      found[index - 1] = record;
      checksum = record.previousChecksum;
    }
    return found;
  }
}

/** The length of the common prefix of two logs. */
function sharedBy(one: readonly LogRecord[], other: readonly LogRecord[]): number {
  let shared = Math.min(one.length, other.length);
  while (shared > 0 && one[shared - 1]?.checksum !== other[shared - 1]?.checksum) shared--;
  return shared;
}

/**
 * Wraps a process's storage to report requested and confirmed writes to the observed replicas. `storing` lets a planted
 * bug alter the requests before they reach the storage.
 */
export function observedStorage(
  storage: LevelStorage,
  process: { readonly isAlive: boolean },
  replicas: readonly ObservedReplica[],
  storing: (requests: readonly PersistRequest[]) => readonly PersistRequest[] = (requests) => requests,
): ReplicationOptions['storage'] {
  return {
    persist: (requests) => {
      for (const replica of replicas) replica.requested(requests);
      return storage.persist(storing(requests)).then(() => {
        if (process.isAlive) for (const replica of replicas) replica.persisted(requests);
      });
    },
    groups: () => storage.groups(),
    group: (id) => storage.group(id),
    quarantine: storage.quarantine,
    createGroup: async (created) => {
      const { recovered } = await storage.createGroup(created);
      replicas.find(({ id }) => id === created.group)?.recovered(recovered);
    },
    retireGroup: (id) => storage.retireGroup(id),
    retiredGroups: () => storage.retiredGroups(),
    removeGroup: (id) => storage.removeGroup(id),
    close: () => storage.close(),
  };
}
