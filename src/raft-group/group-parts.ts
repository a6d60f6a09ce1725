import type { ActorId, GroupId, Random } from '../base/index.js';
import type { Command, MachineKind, StateMachine } from '../machine/index.js';
import { type DiskPressure, RaftCore, type Settings } from '../raft/index.js';
import type { Campaigns } from './host/campaigns.js';
import { Inbox } from './inbox.js';
import { AppliedState } from './log/applied-state.js';
import { HotLog } from './log/hot-log.js';
import type { CacheBudget } from './log/record-cache.js';
import type { Clock, CommandTransport, GroupLog, GroupObserver, PeerTransport, Storage } from './ports.js';
import { ReplicaIds } from './replica-ids.js';
import { ReadIndexes } from './requests/read-indexes.js';
import { IndexWaiters, RoleWaiters } from './requests/waiters.js';
import type { Deadlines } from './time/deadlines.js';
import { GroupTime } from './time/group-time.js';
import type { ClockReadings } from './time/peer-clocks.js';

/** The version of which every member knows all kinds of records, as far as this node knows. */
export interface ActiveVersion {
  readonly current: number;
}

/** What all groups of a node share. */
export interface SharedOptions {
  readonly self: ActorId;
  /** Tells this node's data directory from an earlier one under its actor id; absent: they are not told apart. */
  readonly instance?: string;
  readonly activeVersion: ActiveVersion;
  readonly settings: Settings;
  /** Until `Group.onDiskPressure` tells another. Default: ok. */
  readonly diskPressure?: DiskPressure;
  readonly cache: CacheBudget;
  readonly storage: Storage;
  readonly transport: PeerTransport;
  readonly clock: Clock;
  readonly clocks: ClockReadings;
  readonly deadlines: Deadlines;
  readonly campaigns: Campaigns;
  readonly random: Random;
  /** Called once, with the first failure that a group can't survive: the node must stop. */
  readonly onFatal: (error: unknown) => void;
}

/** What differs from group to group. */
export interface OwnOptions {
  readonly group: GroupId;
  readonly observer: GroupObserver;
  /** Payload of the no-op with which this node opens a term as leader. Default: empty. */
  readonly noOpPayload?: Uint8Array | undefined;
  /** Overrides the node's handler for this group's failures. */
  readonly onFatal?: (error: unknown) => void;
}

/** What runs on a group. */
export interface MachineOptions<C extends Command, M extends StateMachine> {
  readonly kind: MachineKind<C, M>;
  /** Absent: only the leader takes commands. */
  readonly toLeader?: CommandTransport<C>;
}

export interface GroupOptions<C extends Command, M extends StateMachine> extends OwnOptions, MachineOptions<C, M> {
  readonly node: SharedOptions;
}

/** What the parts of one group work on together. */
export interface GroupParts<C extends Command = never, M extends StateMachine = StateMachine>
  extends SharedOptions,
    Omit<OwnOptions, 'onFatal'>,
    MachineOptions<C, M> {
  readonly core: RaftCore;
  readonly log: HotLog;
  readonly stored: GroupLog;
  readonly inbox: Inbox;
  readonly time: GroupTime;
  readonly state: AppliedState<M>;
  readonly readIndexes: ReadIndexes;
  readonly committed: IndexWaiters;
  readonly roles: RoleWaiters;
  readonly ids: ReplicaIds;
}

/** Makes them of what the storage has found. */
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
  const log = new HotLog(stored, options.cache, options.observer);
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
