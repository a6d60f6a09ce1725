import { LIMITS } from '../../base/index.js';
import { FEATURES } from '../../operations/index.js';
import { fetchVersions } from './call-with-retry.js';
import type { ClientContext } from './client-context.js';

/** The pause between checks starts short, because a new cluster activates its version within moments. */
const FIRST_PAUSE_MS = 100;
const PAUSE_MAX_MS = 10_000;

/** Opens once the cluster supports compressed batches. A cluster's version never decreases, so it stays open. */
export class CompressionGate {
  private readonly context: ClientContext;
  private readonly onChecked: () => void;
  private checks = 0;
  private nextCheckMs = 0;

  constructor(context: ClientContext, onChecked: () => void) {
    this.context = context;
    this.onChecked = onChecked;
  }

  get isOpen(): boolean {
    return this.context.pool.activeVersion.has(FEATURES.compression);
  }

  /**
   * Queries the node if a check is due. Returns whether the caller must wait for `onChecked`, which is the case only
   * until the first check has finished.
   */
  mustWait(address: string, nowMs: number): boolean {
    if (this.isOpen) return false;
    if (nowMs >= this.nextCheckMs) void this.check(address);
    return this.checks === 0;
  }

  private async check(address: string): Promise<void> {
    const timeoutMs = Math.min(LIMITS.clientOverdueMs, Math.ceil(this.context.timeoutMs / 4));
    this.nextCheckMs = Number.POSITIVE_INFINITY;
    try {
      await fetchVersions(this.context, address, { timeoutMs, signal: undefined });
    } catch {
      // Ignore the failure. Uncompressed batches always work, and sending them reports any problem with the node.
    }
    this.nextCheckMs = performance.now() + Math.min(PAUSE_MAX_MS, FIRST_PAUSE_MS * 2 ** this.checks++);
    this.onChecked();
  }
}
