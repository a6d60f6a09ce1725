import { LIMITS, UNKNOWN_VERSION, versionError } from '../../base/index.js';
import {
  type ActiveVersion,
  type Feature,
  newestFeatureOf,
  OPERATIONS,
  requirementOf,
  type VersionedAppend,
} from '../../operations/index.js';
import type { PackedBody } from '../../wire/index.js';
import type { BatchOptions } from '../base/ports.js';
import type { StreamOptions } from '../context/stream-options.js';

const POLL_MS = 20;
/**
 * The longest wait for the version to become active. It is shorter than the timeout after which a client abandons a
 * node and treats the outcome as unknown.
 */
const WAIT_MS = 300;

const NEWEST_APPEND_FEATURE = newestFeatureOf(OPERATIONS.append);

/** The feature of an append that needs a higher cluster version than the active one, if any. */
export function missingFeature(
  activeVersion: ActiveVersion,
  body: PackedBody,
  batch: BatchOptions,
): Feature | undefined {
  if (activeVersion.has(NEWEST_APPEND_FEATURE)) return undefined;
  const conditions = batch.conditions?.map(({ terms }) => terms);
  const append: VersionedAppend = { body, idempotencyKey: batch.key, contentDigest: batch.key?.digest, conditions };
  const needed = requirementOf(OPERATIONS.append, append);
  return needed === undefined || activeVersion.has(needed) ? undefined : needed;
}

/**
 * Throws UPGRADE_NEEDED unless every cluster member supports a feature. Followers check too, before they forward. A new
 * cluster takes a moment to activate its version, so a replica that has just started waits briefly and then throws the
 * retryable NOT_READY. So does a replica without a leader, whose node may have missed the activation.
 */
export async function requireFeature(
  { activeVersion, clock, group }: StreamOptions,
  feature: Feature,
  startedMs: number,
  arrivedMs: number,
): Promise<void> {
  while (!activeVersion.has(feature)) {
    const isStarting = arrivedMs - startedMs < LIMITS.scheduleActivationMs;
    if (!isStarting || clock.nowMs() - arrivedMs >= WAIT_MS)
      throw versionError(feature, isStarting || group.leader === undefined ? UNKNOWN_VERSION : activeVersion.current);
    await new Promise<void>((resolve) => clock.after(POLL_MS, resolve));
  }
}
