import type { ActorId } from '../../base/index.ts';
import type { Clock } from '../ports.ts';
import { type Deadline, type Deadlines, nextAlignedMs } from '../time/deadlines.ts';

/** The number of consecutive heartbeats that a node may miss before it counts as silent. */
const HEARTBEATS_PER_SILENCE = 3;

export interface NodeHeartbeatsOptions {
  readonly clock: Pick<Clock, 'nowMs' | 'utcMs'>;
  readonly deadlines: Deadlines;
  /** A node counts as silent after this long without a message. */
  readonly silenceMs: number;
  /**
   * Returns the nodes that need heartbeats, because they share a Raft group with this node that is quiesced or sends
   * sparse heartbeats.
   */
  readonly watched: () => Iterable<ActorId>;
  readonly heartbeat: (to: ActorId) => void;
  readonly onPresence: (peer: ActorId, state: 'present' | 'silent') => void;
}

/**
 * Sends node-level heartbeats, which replace the Raft heartbeats that a Raft group omits while it is quiesced or sends
 * sparse heartbeats. They go only to nodes that share such a Raft group with this node. Other nodes get enough Raft
 * messages, and may run a version that does not understand node heartbeats. Any other message from a node also counts
 * as a heartbeat.
 */
export class NodeHeartbeats {
  private readonly options: NodeHeartbeatsOptions;
  private readonly deadline: Deadline;
  /** When each node was last heard from. Silent nodes have no entry. */
  private readonly heardMs = new Map<ActorId, number>();

  constructor(options: NodeHeartbeatsOptions) {
    this.options = options;
    this.deadline = options.deadlines.add(() => this.onDue());
  }

  heard(peer: ActorId): void {
    const nowMs = this.options.clock.nowMs();
    const wasSilent = !this.heardMs.has(peer);
    this.heardMs.set(peer, nowMs);
    if (!wasSilent) return;
    this.options.onPresence(peer, 'present');
    this.deadline.set(nowMs);
  }

  stop(): void {
    this.deadline.cancel();
  }

  private onDue(): void {
    const { clock, silenceMs, watched, heartbeat, onPresence } = this.options;
    const nowMs = clock.nowMs();
    for (const [peer, heardMs] of this.heardMs) {
      // Use the same sum as the deadline below. A subtraction could round differently and never mark the node silent.
      if (heardMs + silenceMs > nowMs) continue;
      this.heardMs.delete(peer);
      onPresence(peer, 'silent');
    }
    for (const peer of watched()) heartbeat(peer);
    // All peers are silent, so no group is quiesced and there is nothing to monitor.
    if (this.heardMs.size === 0) return;
    const silentMs = Math.min(...this.heardMs.values()) + silenceMs;
    this.deadline.set(Math.min(silentMs, nextAlignedMs(clock, silenceMs / HEARTBEATS_PER_SILENCE)));
  }
}
