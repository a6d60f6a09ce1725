import type { ActorId } from '../../base/index.js';
import type { ObservedReplica } from '../checks/observed-replica.js';
import type { Packet } from '../runtime/process.js';

/** Something that must hold at every step. It is told what happens, and throws a Violation. */
export interface Invariant {
  readonly property: string;
  /** A process takes part, with what it found on its disk. */
  readonly started?: (node: ObservedReplica) => void;
  /** A node has taken an input. `node.changedFrom` is the lowest index that this step wrote. */
  readonly stepped?: (node: ObservedReplica, nodes: ReadonlyMap<ActorId, ObservedReplica>) => void;
  readonly sent?: (packet: Packet, sender: ObservedReplica, localMs: number) => void;
  /** Right before the node takes it in. */
  readonly received?: (packet: Packet, receiver: ObservedReplica, localMs: number) => void;
}
