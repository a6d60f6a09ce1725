import type { ActorId } from '../../base/index.ts';
import type { ObservedReplica } from '../checks/observed-replica.ts';
import type { Packet } from '../runtime/process.ts';

/** A property that must hold at every step. Its hooks throw a Violation if it does not. */
export interface Invariant {
  readonly property: string;
  /** Called when a process has recovered its replica from disk. */
  readonly started?: (node: ObservedReplica) => void;
  /** Called after a node has processed an input. `node.changedFrom` is the lowest index that this step wrote. */
  readonly stepped?: (node: ObservedReplica, nodes: ReadonlyMap<ActorId, ObservedReplica>) => void;
  readonly sent?: (packet: Packet, sender: ObservedReplica, localMs: number) => void;
  /** Called just before the node processes the message. */
  readonly received?: (packet: Packet, receiver: ObservedReplica, localMs: number) => void;
}
