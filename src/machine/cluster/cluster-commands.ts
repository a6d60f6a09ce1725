import type { ActorId, GroupId, Member, Seat, Voucher } from '../../base/index.js';
import { encodeContent } from '../content.js';
import type { Command } from '../state-machine.js';
import type { AccountName, Accounts, ApiKey, NewPassword, NewSecret, User } from './accounts.js';
import type { CatalogueEntry, NewStream } from './catalogue.js';

/** A member, as the cluster's state has it. */
export interface ClusterMember extends Member {
  /** It is being taken out of every group's configuration; absent: it stays. */
  readonly isLeaving?: true;
  /** The leader has not been linked with it for long: others get what it has of streams; absent: it is there. */
  readonly isAway?: true;
  /** An operator wants it to lead nothing; absent: it may. */
  readonly isDrained?: true;
}

/** Key fingerprints by instance id, for members created by release a8c31cb. Their ids are not fingerprints. */
export type KeyPins = Readonly<Record<string, string>>;

/** In {@link KeyPins}: the member has not presented a key yet. */
export const UNPINNED = '';

/** What the cluster's committed records have led to. */
export interface ClusterState extends Accounts {
  /** 32 hexadecimal digits; empty until the founding record has taken effect. */
  readonly clusterId: string;
  /** The version whose kinds of records may be proposed: every member knows them. Never goes back. */
  readonly activeVersion: number;
  /** Present if the cluster was founded by release a8c31cb and has been migrated. */
  readonly isMigrated?: true;
  /** Lists every member that such a cluster had when it was migrated. */
  readonly migratedKeys?: KeyPins;
  /** Ascending by actor. */
  readonly members: readonly ClusterMember[];
  /** For the members that were taken in last, ascending by index. */
  readonly vouchers: readonly Voucher[];
  /** The catalogue, in the order in which the streams were made. */
  readonly streams: readonly CatalogueEntry[];
  /** What the next stream gets. All below it were given out, and none is ever given out again. */
  readonly nextGroup: GroupId;
  /** Unreachable members that held back the last balancing: it is repeated when one of them is back. Absent: none. */
  readonly awaited?: readonly ActorId[];
}

/** Begins a cluster; another one than before only where an operator has forced a new cluster. */
export type Founding = Pick<ClusterState, 'clusterId' | 'members' | 'streams'>;

/** A stream, by its group: a name may be another stream's by the time that the record takes effect. */
export interface StreamOfGroup {
  readonly group: GroupId;
}

/** What has become of a stream that a member was to fill with a backup. */
export interface RestoredStream extends StreamOfGroup {
  /** All of it is there; else none of it will be. */
  readonly isWhole: boolean;
}

/** What a record says after which the streams are balanced. */
export interface Balancing {
  /** The members that the leader was not linked with: they get replicas only where others lack. Absent: none. */
  readonly unreachable?: readonly ActorId[];
}

export interface AwayMember extends Seat {
  readonly isAway: boolean;
}

export interface DrainedMember extends Seat {
  readonly isDrained: boolean;
}

export interface TakenIn {
  readonly member: Member;
  readonly voucher: Voucher;
}

/** The content of each kind of record. */
export interface ClusterContents {
  readonly cluster: Founding;
  readonly member: TakenIn & Balancing;
  /** A member has another address than before. */
  readonly 'member-address': Member;
  /** A member is to be taken out of all configurations. */
  readonly 'member-leaving': Seat & Balancing;
  /** No configuration names it any more. */
  readonly 'member-left': Seat;
  /** A member has been gone for long, or is there again. */
  readonly 'member-away': AwayMember & Balancing;
  /** A member is to lead nothing, or may lead again. */
  readonly 'member-drained': DrainedMember;
  /** Pins the key of a migrated member, unless one is pinned already. */
  readonly 'member-key': { readonly instance: string; readonly fingerprint: string };
  readonly 'active-version': { readonly version: number };
  /** A stream begins, on a group and on members that the state chooses. */
  readonly stream: NewStream;
  /** A stream ends, with all that it holds; its name is free. */
  readonly 'stream-deleted': StreamOfGroup;
  /** A stream that was being restored can be used, or there is no such stream any more. */
  readonly 'stream-restored': RestoredStream;
  /** Members get an even share of the streams, and of leading them. */
  readonly balance: Balancing;
  readonly 'api-key': ApiKey;
  readonly 'api-key-secret': NewSecret;
  readonly 'api-key-revoked': AccountName;
  readonly user: User;
  readonly 'user-password': NewPassword;
  readonly 'user-deleted': AccountName;
}

export type ClusterKind = keyof ClusterContents;

type CommandOf<Kind extends ClusterKind> = Command & {
  readonly kind: Kind;
  readonly content: ClusterContents[Kind];
  readonly payload: Uint8Array;
};

/** Takes a node in. `predecessor`: the instance whose seat it may take, where its actor id has one. */
export type MemberCommand = CommandOf<'member'> & { readonly predecessor?: string };

/** What can be proposed to the cluster's group. */
export type ClusterCommand =
  | MemberCommand
  | { [Kind in Exclude<ClusterKind, 'member'>]: CommandOf<Kind> }[Exclude<ClusterKind, 'member'>];

/** Those that the state may refuse. */
const CONDITIONAL: ReadonlySet<ClusterKind> = new Set([
  'member',
  'member-leaving',
  'stream',
  'stream-deleted',
  'stream-restored',
  'api-key',
  'api-key-secret',
  'api-key-revoked',
  'user',
  'user-password',
  'user-deleted',
]);

/**
 * The others are appended whatever the state is: where such a command has nothing to say any more, it changes nothing.
 */
export function clusterCommand<Kind extends ClusterKind>(
  kind: Kind,
  actor: ActorId,
  content: ClusterContents[Kind],
): CommandOf<Kind> {
  const payload = encodeContent(content);
  const isUnconditional = !CONDITIONAL.has(kind);
  return { kind, actor, payloadBytes: payload.byteLength, eventCount: 0, isUnconditional, content, payload };
}

export function memberCommand(actor: ActorId, content: TakenIn & Balancing, predecessor?: string): MemberCommand {
  const command = clusterCommand('member', actor, content);
  return predecessor === undefined ? command : { ...command, predecessor };
}
