import type { FlotillaError } from '../../base/index.ts';
import type { GroupSettings } from '../../state-machines/stream/index.ts';
import type { Delivery, Settlement, WorkerJoin, WorkerJoined } from '../../stream/index.ts';
import type { NewBatch, Receipt } from '../produce/append-admission.ts';
import type { GroupInfo } from './group-info.ts';
import type { JobResponse } from './responses.ts';

export type NumberedSettlement = Omit<Settlement, 'batch'> & {
  readonly requestId: string;
  readonly batch: NewBatch | undefined;
  /** Replaces all other answers. */
  readonly response?: JobResponse;
};

export interface JoinRequest {
  /** Empty for the default stream. */
  readonly stream: string;
  readonly group: string;
  /** If set, a node that is not the stream's leader rejects the join with a leader hint instead of relaying it. */
  readonly leaderOnly?: boolean;
  /** The join is rejected if the stream's incarnation differs. */
  readonly incarnation?: string | undefined;
  /** For this field and the following ones, see `JoinGroup` in the protocol. */
  readonly tracksLeases?: boolean;
  readonly followsChanges?: boolean;
  readonly consumerName?: string;
  readonly worker?: Pick<WorkerJoin, 'id' | 'claims'> | undefined;
  readonly lateWorker?: Pick<WorkerJoin, 'id' | 'claims'> | undefined;
}

/** A message from a consumer. */
export interface MemberRequest {
  readonly join?: JoinRequest | undefined;
  readonly settlement?: NumberedSettlement | undefined;
  /** The number of additional events that the consumer can accept. */
  readonly credit: number;
}

export type MemberAnswer =
  | {
      readonly kind: 'joined';
      readonly group: GroupInfo;
      readonly incarnation: string;
      readonly tracksLeases: boolean;
      readonly followsChanges: boolean;
      readonly defersCommits: true;
      readonly worker?: WorkerJoined;
    }
  /** Sent only to consumers that set `followsChanges`. */
  | { readonly kind: 'settings'; readonly settings: GroupSettings }
  /** Sent only to consumers that set `tracksLeases`. */
  | {
      readonly kind: 'expired';
      readonly ids: readonly number[];
      readonly erasedIds?: readonly number[];
      readonly isCancelled?: true;
    }
  | {
      readonly kind: 'changed';
      readonly ackTimeoutMs: number;
      readonly isFull?: true;
      readonly skipped?: number;
      readonly blockedReason?: string;
    }
  /** Sent only to consumers that set `lateWorker`. */
  | { readonly kind: 'claims'; readonly claims: readonly (readonly [deliveryId: number, claim: string])[] }
  | { readonly kind: 'deliveries'; readonly deliveries: readonly Delivery[] }
  | {
      readonly kind: 'settled';
      readonly requestId: string;
      readonly outcome: Receipt | FlotillaError | undefined;
    };
