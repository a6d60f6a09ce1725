import type { Action } from '../base/index.ts';
import type { Feature } from './features.ts';

/**
 * Where an operation runs. Any node accepts it and forwards it if necessary.
 *
 * - `stream-leader`: the leader of the stream in the request's `stream`.
 * - `cluster-leader`: the leader of the cluster's metadata.
 * - `replica`: any node that has a replica of the stream.
 * - `node`: the node in the request's `actor`.
 * - `local`: the node that received the call.
 */
export type Placement = 'stream-leader' | 'cluster-leader' | 'replica' | 'node' | 'local';

export interface Operation {
  /** The gRPC method, as `Service/Method`. Absent if only HTTP or other nodes make the call. */
  readonly rpc?: string;
  /** Names the forwarded call. The name and the properties of its messages are part of the peer protocol. */
  readonly relayName?: string;
  /** `any` accepts every caller that has some permission. `peer` accepts only nodes, which the handshake verifies. */
  readonly permission: Action | 'any' | 'peer';
  /** Also accepts callers that are limited to some namespaces. The handler must apply their scope. */
  readonly scoped?: true;
  /**
   * The request field that names the consumer group, or `any` if the handler checks groups. If absent, permissions that
   * are limited to consumer groups do not apply.
   */
  readonly group?: 'name' | 'group' | 'any';
  readonly runsOn: Placement;
  /** The leader confirms its role with a majority first, because a new leader may not have applied every record. */
  readonly confirmsLeadership?: true;
  /** After an unknown outcome, a `read` or an `idempotent` call is retried and a `write` is not. */
  readonly effect: 'read' | 'idempotent' | 'write';
  /**
   * Set for every `read`. If false, a request with the same result costs at most twice as much on a store ten times as
   * large, unless it must skip many events that no index can exclude, as for a `where` term.
   */
  readonly growsWithHistory?: boolean;
  /** The versioned features that a request can use. Both the client and the receiving node check them. */
  readonly requires?: readonly Feature[];
  /**
   * Also runs on a leader before the baseline version is active. Set it only if the call helps to remove a missing
   * member or to withdraw access, and proposes nothing that the first cluster version lacks.
   */
  readonly precedesBaseline?: true;
  /** Records every call in the audit log. Otherwise only rejected callers are recorded. */
  readonly audit?: true;
}

/** Returns a feature that a request uses. All listed features have the same version. */
export function requirementOf({ requires }: Operation, request: unknown): Feature | undefined {
  return requires?.find(({ usedBy }) => usedBy?.(request as never) ?? true);
}
