import {
  FIRST_VERSION,
  FlotillaError,
  LIMITS,
  toFlotillaError,
  UNKNOWN_VERSION,
  versionError,
} from '../../base/index.js';
import { type Feature, versionHas } from '../../operations/index.js';
import { isUnknownMethod } from '../../rpc/index.js';
import { callInSession, fetchVersions, withRetry } from './call-with-retry.js';
import type { ClientContext } from './client-context.js';
import { unsupported } from './learned-version.js';

/**
 * Resolves once the cluster has activated the required version, so that no member can ignore a field of that version.
 * Rejects with UPGRADE_NEEDED. Returns undefined if the version is already known to be active, since the active version
 * never decreases.
 */
export function whenActive(context: ClientContext, needed: Feature): Promise<void> | undefined {
  const { pool } = context;
  if (pool.activeVersion.has(needed)) return undefined;
  let mayActivate = false;
  let isNewCluster = false;
  // A new cluster raises its version as soon as it can, whereas a rolling upgrade may take days.
  const upgradeMs = Math.min(LIMITS.clientUpgradeMs, context.timeoutMs / 2);
  const shouldRetry = ({ code }: FlotillaError, waitedMs: number): boolean =>
    code === 'UPGRADE_NEEDED' && mayActivate && (isNewCluster || waitedMs < upgradeMs);
  return withRetry(context, { isRead: true, shouldRetry }, async (retry) => {
    const { address } = retry;
    const call = { timeoutMs: retry.attemptTimeoutMs(), signal: undefined };
    const listed = await fetchVersions(context, address, call);
    if (pool.activeVersion.has(needed)) return;
    mayActivate = versionHas(listed.highestVersion, needed);
    isNewCluster = listed.activeVersion === FIRST_VERSION;
    // A single node has no other member that could need an upgrade.
    if (mayActivate && (listed.activeVersion === UNKNOWN_VERSION || listed.members.length === 1))
      throw versionError(needed, UNKNOWN_VERSION);
    throw new FlotillaError('UPGRADE_NEEDED', `${mayActivate ? 'a cluster member' : address} ${unsupported(needed)}`);
  });
}

/**
 * Fetches the cluster version once per connection pool, for a caller that can do without the feature and so does not
 * wait for an upgrade. Returns undefined if no request is needed.
 */
export function askOnce(
  context: ClientContext,
  wanted: Feature,
  signal: AbortSignal | undefined,
): Promise<void> | undefined {
  const { activeVersion } = context.pool;
  return activeVersion.has(wanted) || activeVersion.wasRequested ? undefined : ask(context, signal);
}

/** Whether a feature is active now. Unlike {@link askOnce}, it notices an upgrade, so use it only for rare calls. */
export async function isActive(
  context: ClientContext,
  wanted: Feature,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const { activeVersion } = context.pool;
  if (!activeVersion.has(wanted)) await ask(context, signal);
  return activeVersion.has(wanted);
}

/** Whether a call failed because the node or its cluster does not support it yet. */
export function isTooOld(failure: FlotillaError): boolean {
  return failure.code === 'UPGRADE_NEEDED' || isUnknownMethod(failure);
}

async function ask(context: ClientContext, signal: AbortSignal | undefined): Promise<void> {
  try {
    await withRetry(context, { isRead: true, signal }, (retry) =>
      fetchVersions(context, retry.address, { timeoutMs: retry.attemptTimeoutMs(), signal }, callInSession),
    );
  } catch (error) {
    // If the node rejects only this call, the caller's own can still succeed. Any other failure would affect both.
    const failure = toFlotillaError(error);
    if (failure.code !== 'PERMISSION_DENIED' && !isTooOld(failure)) throw error;
  }
  context.pool.activeVersion.wasRequested = true;
}
