import { LIMITS, UNKNOWN_VERSION, versionError } from '../base/index.js';
import type { StreamOptions } from './stream-group.js';

const POLL_MS = 20;
/**
 * The longest wait for the version to become active. It is shorter than the timeout after which a client abandons a
 * node and treats the outcome as unknown.
 */
const WAIT_MS = 300;

/** A feature that an append uses, and the cluster version that introduced it. */
export interface VersionedFeature {
  readonly name: string;
  readonly version: number;
}

/**
 * Throws UPGRADE_NEEDED unless every cluster member supports a feature. Followers check too, before they forward. A new
 * cluster takes a moment to activate its version, so a replica that has just started waits briefly and then throws the
 * retryable NOT_READY. So does a replica without a leader, whose node may have missed the activation.
 */
export async function requireFeature(
  { activeVersion, clock, group }: StreamOptions,
  { name, version }: VersionedFeature,
  startedMs: number,
  arrivedMs: number,
): Promise<void> {
  while (activeVersion.current < version) {
    const isStarting = arrivedMs - startedMs < LIMITS.scheduleActivationMs;
    if (!isStarting || clock.nowMs() - arrivedMs >= WAIT_MS)
      throw versionError(
        name,
        version,
        isStarting || group.leader === undefined ? UNKNOWN_VERSION : activeVersion.current,
      );
    await new Promise<void>((resolve) => clock.after(POLL_MS, resolve));
  }
}
