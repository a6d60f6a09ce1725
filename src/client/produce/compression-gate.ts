import { LIMITS } from '../../base/index.js';
import { proto } from '../../wire/index.js';
import type { ClientContext } from '../connection/retry-state.js';

/** The first cluster version that stores compressed batches. */
const REQUIRED_VERSION = 4;

/** The pause between checks starts short, because a new cluster activates its version within moments. */
const FIRST_PAUSE_MS = 100;
const PAUSE_MAX_MS = 10_000;

/** Opens once the cluster supports compressed batches. A cluster's version never decreases, so it stays open. */
export class CompressionGate {
  isOpen = false;
  private readonly context: ClientContext;
  private readonly onChecked: () => void;
  private checks = 0;
  private nextCheckMs = 0;

  constructor(context: ClientContext, onChecked: () => void) {
    this.context = context;
    this.onChecked = onChecked;
  }

  /**
   * Queries the node if a check is due. Returns whether the caller must wait for `onChecked`, which is the case only
   * until the first check has finished.
   */
  mustWait(address: string, nowMs: number): boolean {
    if (!this.isOpen && nowMs >= this.nextCheckMs) void this.check(address);
    return this.checks === 0;
  }

  private async check(address: string): Promise<void> {
    const { pool, closing, timeoutMs } = this.context;
    this.nextCheckMs = Number.POSITIVE_INFINITY;
    const connection = pool.connection(address, 'calls');
    try {
      const call = { timeoutMs: Math.min(LIMITS.clientOverdueMs, Math.ceil(timeoutMs / 4)), signal: closing };
      const { activeVersion } = await connection.unaryOf(proto.ClusterServiceDefinition, 'listMembers', {}, call);
      this.isOpen = activeVersion >= REQUIRED_VERSION;
    } catch {
      // Ignore the failure. Uncompressed batches always work, and sending them reports any problem with the node.
      pool.dropIfBroken(connection);
    }
    this.nextCheckMs = performance.now() + Math.min(PAUSE_MAX_MS, FIRST_PAUSE_MS * 2 ** this.checks++);
    this.onChecked();
  }
}
