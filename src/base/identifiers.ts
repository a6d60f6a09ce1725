declare const brand: unique symbol;

/** A branded number or string, which the compiler does not allow to be mixed with other brands. */
export type Brand<T, Name extends string> = T & { readonly [brand]: Name };

/** Identifies a node in its cluster: 1..65535. */
export type ActorId = Brand<number, 'ActorId'>;

/** A Raft term. It is 0 before the first election. */
export type Term = Brand<number, 'Term'>;

/** A position in a Raft group's log. The first entry has index 1, and 0 is the position before it. */
export type LogIndex = Brand<number, 'LogIndex'>;

/** Identifies a Raft group, one per stream. Never reused after its stream is deleted. */
export type GroupId = Brand<number, 'GroupId'>;

/** An event's sequence number in its stream: 1, 2, 3 and so on, without gaps. */
export type Counter = Brand<number, 'Counter'>;

export const actorId = (value: number): ActorId => value as ActorId;
export const term = (value: number): Term => value as Term;
export const logIndex = (value: number): LogIndex => value as LogIndex;
export const groupId = (value: number): GroupId => value as GroupId;
export const counter = (value: number): Counter => value as Counter;

/** The index and time of a record, or of the position just after it. */
export interface TimedPosition {
  readonly index: LogIndex;
  /** Log time, in Unix milliseconds. */
  readonly timeMs: number;
}

/** Tests whether a log position is at or after a given time. Monotonic: false up to some position, then true. */
export type TimeBound = (place: TimedPosition) => boolean;

/** The identity of a node in a Raft configuration. */
export interface NodeInstance {
  readonly actor: ActorId;
  /** The fingerprint of the key generated with the node's data directory, as 32 hexadecimal digits. */
  readonly instance: string;
}

export function sameInstance(one: NodeInstance, other: NodeInstance): boolean {
  return one.actor === other.actor && one.instance === other.instance;
}

/** A cluster member and its address. */
export interface Member extends NodeInstance {
  /** The advertised HOST:PORT. */
  readonly address: string;
}

/**
 * A statement signed by the leader that added a member. It lets a node that was offline accept a member that is not in
 * its log yet, through a chain of vouchers from a member that it knows. Vouchers are stored in the cluster state and
 * sent in every handshake.
 */
export interface Voucher {
  readonly actor: number;
  /** The instance of the added member, as 32 hexadecimal digits. */
  readonly instance: string;
  /** Increases with each added member. If two nodes had the same actor id, the higher index wins. */
  readonly index: number;
  /** The signer's public key, in base64. */
  readonly by: string;
  /** Base64. */
  readonly signature: string;
}

/** The signed content of a voucher. */
export type VoucherClaim = Pick<Voucher, 'actor' | 'instance' | 'index'>;
