import type { ActorId } from '../../base/index.js';
import type { Clock } from '../ports.js';
import { type Deadline, type Deadlines, nextTogetherMs } from '../time/deadlines.js';

/** So many heartbeats of a node may be lost before it counts as silent. */
const HEARTBEATS_PER_SILENCE = 3;

export interface NodeHeartbeatsOptions {
  readonly clock: Pick<Clock, 'nowMs' | 'utcMs'>;
  readonly deadlines: Deadlines;
  /** A node that is not heard for so long has fallen silent. */
  readonly silenceMs: number;
  /** The nodes with replicas of this node's groups whose heartbeats are sparse or none: they must hear it. */
  readonly watched: () => Iterable<ActorId>;
  readonly heartbeat: (to: ActorId) => void;
  readonly onPresence: (peer: ActorId, state: 'present' | 'silent') => void;
}

/**
 * The heartbeat between nodes that stands for those that groups leave out. It goes only to nodes with replicas of such
 * a group: otherwise the groups' own messages say that a node is up. Only such a node can be known to
 * understand it. Whatever else comes from a node says as much as its heartbeat.
 */
export class NodeHeartbeats {
  private readonly options: NodeHeartbeatsOptions;
  private readonly deadline: Deadline;
  /** When each node that is not silent was heard last. */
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
      // The same sum as below: a difference may be rounded to the other side, and a node that is due would never be
      // silent.
      if (heardMs + silenceMs > nowMs) continue;
      this.heardMs.delete(peer);
      onPresence(peer, 'silent');
    }
    for (const peer of watched()) heartbeat(peer);
    // No node is heard: no group has quiesced, and there is nothing to watch.
    if (this.heardMs.size === 0) return;
    const silentMs = Math.min(...this.heardMs.values()) + silenceMs;
    this.deadline.set(Math.min(silentMs, nextTogetherMs(clock, silenceMs / HEARTBEATS_PER_SILENCE)));
  }
}
