import { LIMITS } from '../../../base/index.ts';
import type { GroupMemory } from '../../context/group-memory.ts';
import { type OpenEvent, weightOf } from './open-event.ts';

/**
 * Why a consumer group wants to read events from the log. With `reserve`, it needs its next few events. With `ahead`,
 * it reads ahead for throughput, or to find events of other namespaces. With `urgent`, its consumers are idle and it
 * cannot free memory by deferring namespaces.
 */
export type Demand = 'reserve' | 'ahead' | 'urgent';

/** For each kind of demand, the multipliers for the consumer group's memory limit and for the node's memory limit. */
const ALLOWANCES = { reserve: [0, 0], ahead: [1, 1], urgent: [2, 1.25] } as const;

/** One consumer group's share of the memory budget. */
export class GroupShare {
  private readonly memory: GroupMemory;
  private held = 0;
  private isClosed = false;
  private wake: () => void = () => undefined;

  constructor(memory: GroupMemory) {
    this.memory = memory;
  }

  get bytes(): number {
    return this.held;
  }

  /**
   * Whether the consumer group may read. If it must wait for other consumer groups, `wake` is called when they free
   * memory. Reads with the demand `reserve` use a separate budget, so stuck consumer groups cannot block other consumer
   * groups.
   */
  allows(demand: Demand, wake: () => void): boolean {
    const [own, shared] = this.held < LIMITS.groupReserveBytes ? [1, 2] : ALLOWANCES[demand];
    if (this.held >= own * LIMITS.groupBytes) return false;
    if (this.memory.bytes < shared * LIMITS.groupsBytes) return true;
    this.wake = wake;
    this.memory.waiting.add(wake);
    return false;
  }

  /** The number of bytes until {@link allows} returns false, which is negative beyond that. */
  room(demand: Demand): number {
    const [own, shared] = ALLOWANCES[demand];
    const { held, memory } = this;
    return Math.max(
      Math.min(own * LIMITS.groupBytes - held, shared * LIMITS.groupsBytes - memory.bytes),
      Math.min(LIMITS.groupReserveBytes - held, 2 * LIMITS.groupsBytes - memory.bytes),
    );
  }

  /** What is left of the node's budget for unloaded events. */
  get unloadedRoom(): number {
    return LIMITS.unloadedJobsBytes - this.memory.unloadedBytes;
  }

  /** The maximum number of event bytes to buffer from one log read. */
  quota(demand: Demand): number {
    const hasRoom = demand !== 'reserve' && this.memory.bytes < LIMITS.groupsBytes;
    return hasRoom ? LIMITS.groupBytes / 2 : LIMITS.groupReserveBytes;
  }

  /** Charges the read buffer to the budget during the read, and the returned events afterwards. */
  async reading(read: () => Promise<readonly OpenEvent[]>): Promise<readonly OpenEvent[]> {
    let bytes: number = LIMITS.readChunkBytes;
    this.changed(bytes);
    try {
      const events = await read();
      bytes -= weightOf(events);
      return events;
    } finally {
      this.changed(-bytes);
    }
  }

  changed(bytes: number): void {
    if (this.isClosed) return;
    this.held += bytes;
    this.memory.changed(bytes);
  }

  /** Charges or refunds the node's budget for unloaded events. A charge must fit {@link unloadedRoom}. */
  chargeUnloaded(bytes: number): void {
    this.memory.unloadedBytes += bytes;
  }

  /** Frees the whole share. Later changes are ignored. */
  close(): void {
    this.memory.waiting.delete(this.wake);
    this.changed(-this.held);
    this.isClosed = true;
  }
}
