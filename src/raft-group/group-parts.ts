import type { ActorId, GroupId, Random } from '../base/index.ts';
import type { ActiveVersion } from '../operations/index.ts';
import { type DiskPressure, RaftCore, type Settings } from '../raft/index.ts';
import type { Command, MachineKind, StateMachine } from '../state-machines/index.ts';
import type { Campaigns } from './host/campaigns.ts';
import { Inbox } from './inbox.ts';
import { AppliedState } from './log/applied-state.ts';
import { CachedLog } from './log/cached-log.ts';
import type { CacheBudget } from './log/record-cache.ts';
import type {
  Clock,
  CommandTransport,
  GroupLog,
  GroupObserver,
  GroupsTransport,
  PeerTransport,
  Storage,
} from './ports.ts';
import { ReplicaIds } from './replica-ids.ts';
import { ReadIndexes } from './requests/read-indexes.ts';
import { IndexWaiters, RoleWaiters } from './requests/waiters.ts';
import type { Deadlines } from './time/deadlines.ts';
import { GroupTime } from './time/group-time.ts';
import type { ClockReadings } from './time/peer-clocks.ts';

/** How the Raft groups of a node copy logs from its peers. */
export interface LogCopying {
  /** The least backlog that is worth a copy. */
  readonly backlogBytes: number;
  /** The Raft groups that are copying. Each holds two segments in memory, so their number is limited. */
  readonly running: Set<GroupId>;
  /** The nodes to which a link is open. */
  peers(): ActorId[];
  fetch: NonNullable<GroupsTransport['copyLog']>;
}

/** The options shared by all Raft groups of a node. */
export interface SharedOptions {
  readonly self: ActorId;
  /**
   * Distinguishes this data directory from an earlier one with the same actor id. If absent, the instance is not
   * checked.
   */
  readonly instance?: string;
  readonly activeVersion: ActiveVersion;
  readonly settings: Settings;
  /** The initial value, updated through `onDiskPressure`. Default: `ok`. */
  readonly diskPressure?: DiskPressure;
  readonly cache: CacheBudget;
  readonly storage: Storage;
  readonly transport: PeerTransport;
  readonly clock: Clock;
  readonly clocks: ClockReadings;
  readonly deadlines: Deadlines;
  readonly campaigns: Campaigns;
  /** If absent, replicas catch up through appends alone. */
  readonly copying?: LogCopying | undefined;
  readonly random: Random;
  /** Called once with a Raft group's first fatal error. The node must then stop. */
  readonly onFatal: (error: unknown) => void;
}

/** The options specific to one Raft group. */
export interface OwnOptions {
  readonly group: GroupId;
  readonly observer: GroupObserver;
  /** The payload of the no-op that this node appends when it becomes the leader. Default: empty. */
  readonly noOpPayload?: Uint8Array | undefined;
  /** Overrides the node's handler for this group's failures. */
  readonly onFatal?: (error: unknown) => void;
}

/** The state machine that runs on a Raft group. */
export interface MachineOptions<C extends Command, M extends StateMachine> {
  readonly kind: MachineKind<C, M>;
  /** Forwards commands to the leader. If absent, only the leader accepts commands. */
  readonly toLeader?: CommandTransport<C>;
}

export interface GroupOptions<C extends Command, M extends StateMachine> extends OwnOptions, MachineOptions<C, M> {
  readonly node: SharedOptions;
}

/** The state and services shared by the components of one Raft group. */
export interface GroupParts<C extends Command = never, M extends StateMachine = StateMachine>
  extends SharedOptions,
    Omit<OwnOptions, 'onFatal'>,
    MachineOptions<C, M> {
  readonly core: RaftCore;
  readonly log: CachedLog;
  readonly stored: GroupLog;
  readonly inbox: Inbox;
  readonly time: GroupTime;
  readonly state: AppliedState<M>;
  readonly readIndexes: ReadIndexes;
  readonly committed: IndexWaiters;
  readonly roles: RoleWaiters;
  readonly ids: ReplicaIds;
}

/** Creates the parts from the state that storage recovered. */
export function partsOf<C extends Command, M extends StateMachine>({
  node,
  ...own
}: GroupOptions<C, M>): GroupParts<C, M> {
  const options = { ...node, ...own };
  const stored = options.storage.group(options.group);
  const { recovered } = stored;
  const core = new RaftCore({
    ...options,
    ...recovered,
    nowMs: options.clock.nowMs(),
    lastIndex: recovered.tail.index,
    configurations: recovered.memberships.map(({ index, membership }) => ({ index, configuration: membership })),
  });
  const log = new CachedLog(stored, options.cache, options.observer);
  const roles = new RoleWaiters();
  const { group, transport } = options;
  const ids = new ReplicaIds({ group, transport, core, own: recovered.replica, onWaiting: () => roles.wake() });
  const parts = { core, stored, log, roles, ids, inbox: new Inbox(), ...options, transport: ids };
  return {
    time: new GroupTime(parts),
    state: new AppliedState<M>(parts),
    readIndexes: new ReadIndexes(parts, Math.floor(options.random() * 2 ** 40)),
    committed: new IndexWaiters(recovered.commitIndex),
    ...parts,
  };
}
