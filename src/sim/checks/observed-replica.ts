import { type ActorId, type GroupId, type LogIndex, logIndex, term } from '../../base/index.js';
import type { ReplicationOptions } from '../../cluster/index.js';
import type { StateMachine } from '../../machine/index.js';
import type { Configuration, HardState } from '../../raft/index.js';
import type { GroupObserver, HostedGroup, PersistRequest, RecoveredGroup } from '../../raft-group/index.js';
import type { LevelStorage } from '../../storage/index.js';
import type { Stream } from '../../stream/index.js';
import type { LogRecord, LogTail } from '../../wire/index.js';
import { Violation } from './violation.js';

/** A node's copy of a group, as far as all groups are alike. */
export interface RunningGroup extends HostedGroup {
  readonly state: { readonly appliedIndex: LogIndex; readonly machine: StateMachine };
  matchIndexes(): ReadonlyMap<ActorId, LogIndex> | undefined;
}

/**
 * The records of a run by index and checksum. The checksum is chained, so it stands for the whole history before it.
 */
export type KnownRecords = Map<string, LogRecord>;

/**
 * What is known from outside of one node's copy of a group: its log as its process sees it, and what its storage has
 * said to be durable. The invariants are held to this. A record of index i stands at i - 1.
 */
export class ObservedReplica {
  readonly id: GroupId;
  readonly actor: ActorId;
  /** The log of the process that runs; the last one's where none does. */
  records: LogRecord[] = [];
  /** Answered by the storage: from here on no crash may take it. */
  stored: LogRecord[] = [];
  storedHardState: HardState = { term: term(0), vote: undefined };
  /** Asked of the storage and not answered. */
  private writing: PersistRequest[] = [];
  /** Set while it takes part, as is the stream that runs on it, if one does. */
  group: RunningGroup | undefined;
  stream: Stream | undefined;
  /** Lowest index that the last step wrote; Infinity where it wrote none. */
  changedFrom = Number.POSITIVE_INFINITY;
  /** The one in force before the last step. */
  configurationBefore: Configuration = { voters: [], outgoing: [], learners: [] };
  /** In the last step. */
  truncations = 0;
  snapshots = 0;
  /** After the step before: where its log began, and whether it had quiesced. */
  beginIndex = 0;
  isQuiesced = false;
  private readonly known: KnownRecords;
  replicaId: number | undefined;
  /** What this node's quarantined replicas had stored, by replica id. Their acknowledgements may still arrive. */
  private readonly quarantined = new Map<number | undefined, readonly LogRecord[]>();

  constructor(id: GroupId, actor: ActorId, known: KnownRecords) {
    this.id = id;
    this.actor = actor;
    this.known = known;
  }

  /** It has committed a record of its own term. */
  get leadsWithCertainty(): boolean {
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

  /** The process has ended. */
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

  /** A snapshot took the log's place: the history up to its end is the leader's. */
  private replaced(before: LogTail): void {
    const history = this.historyOf(before);
    this.changedFrom = Math.min(this.changedFrom, 1 + sharedBy(this.records, history));
    this.records = history;
    this.snapshots++;
  }

  asked(requests: readonly PersistRequest[]): void {
    this.writing.push(...requests.filter(({ group }) => group === this.id));
  }

  persisted(requests: readonly PersistRequest[]): void {
    this.writing = this.writing.filter((request) => !requests.includes(request));
    for (const { group, snapshot, truncateAfter, records, hardState } of requests) {
      if (group !== this.id) continue;
      if (hardState !== undefined) this.storedHardState = hardState;
      if (snapshot !== undefined) this.stored = this.historyOf(snapshot.before);
      if (truncateAfter !== undefined) this.stored.length = Math.min(this.stored.length, truncateAfter);
      for (const record of records) this.stored.push(record);
    }
  }

  /**
   * A process has found this on the disk. All that was answered must be there;
   * what was asked for may be. Throws where anything else is. True where
   * something that the last process knew is gone.
   */
  recovered({ hardState, tail, replica }: RecoveredGroup): boolean {
    if (replica !== this.replicaId) this.replaceWith(replica);
    const property = 'confirmed writes survive crashes';
    const asked = this.writing.flatMap((request) => request.hardState ?? []);
    if (
      ![this.storedHardState, ...asked].some((each) => each.term === hardState.term && each.vote === hardState.vote)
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

  /** Only a replica with a new id may start without its predecessor's promises. */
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

  /** So many of the stored records outlive a write, done or not. */
  private keptBy({ snapshot, truncateAfter }: PersistRequest): number {
    if (snapshot !== undefined) return sharedBy(this.stored, this.historyOf(snapshot.before));
    return truncateAfter ?? Number.POSITIVE_INFINITY;
  }

  /** The records that a log with this end holds, given up or not. */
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

/** The length of the history that two logs have in common. */
function sharedBy(one: readonly LogRecord[], other: readonly LogRecord[]): number {
  let shared = Math.min(one.length, other.length);
  while (shared > 0 && one[shared - 1]?.checksum !== other[shared - 1]?.checksum) shared--;
  return shared;
}

/**
 * The storage of a process, which tells its replicas what is asked of it, and what it has answered. `storing`: what
 * becomes of the requests on their way.
 */
export function watched(
  storage: LevelStorage,
  process: { readonly isAlive: boolean },
  replicas: readonly ObservedReplica[],
  storing: (requests: readonly PersistRequest[]) => readonly PersistRequest[] = (requests) => requests,
): ReplicationOptions['storage'] {
  return {
    persist: (requests) => {
      for (const replica of replicas) replica.asked(requests);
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
