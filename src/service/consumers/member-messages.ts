import type { FlotillaError } from '../../base/index.js';
import type { Delivery, Settlement } from '../../stream/index.js';
import type { NewBatch, Receipt } from '../produce/append-admission.js';
import type { GroupInfo } from './group-info.js';

export type NumberedSettlement = Omit<Settlement, 'batch'> & {
  readonly requestId: string;
  readonly batch: NewBatch | undefined;
};

export interface JoinRequest {
  /** Empty: the default one. */
  readonly stream: string;
  readonly group: string;
  /** Elsewhere than on the leader of the stream the member is refused, and told where that is. */
  readonly leaderOnly?: boolean;
  /** Refused where the stream has another. */
  readonly incarnation?: string | undefined;
  /** See `JoinGroup.tracks_leases` in the protocol. */
  readonly tracksLeases?: boolean;
}

/** What a member of a group asks for. */
export interface MemberRequest {
  readonly join?: JoinRequest | undefined;
  readonly settlement?: NumberedSettlement | undefined;
  /** So many events more are welcome. */
  readonly credit: number;
}

export type MemberAnswer =
  | {
      readonly kind: 'joined';
      readonly group: GroupInfo;
      readonly incarnation: string;
      readonly tracksLeases?: boolean;
    }
  /** Sent only to consumers that track leases. */
  | { readonly kind: 'expired'; readonly ids: readonly number[] }
  | { readonly kind: 'changed'; readonly ackTimeoutMs: number }
  | { readonly kind: 'deliveries'; readonly deliveries: readonly Delivery[] }
  | { readonly kind: 'settled'; readonly requestId: string; readonly outcome: Receipt | FlotillaError | undefined };
