import { FlotillaError, LIMITS, UNKNOWN_VERSION, versionError } from '../../base/index.js';
import type { Requirement } from '../../operations/index.js';
import { proto } from '../../wire/index.js';
import { callNode, unsupported, withRetry } from './call-with-retry.js';
import type { ClientContext } from './retry-state.js';

/**
 * Resolves once the cluster has activated the required version, so that no member can ignore a field of that version.
 * Rejects with UPGRADE_NEEDED. Returns undefined if the version is already known to be active, since the active version
 * never decreases.
 */
export function whenActive(context: ClientContext, needed: Requirement): Promise<void> | undefined {
  const { pool } = context;
  if (pool.activeVersion >= needed.version) return undefined;
  let mayActivate = false;
  // Retry briefly, because a newly formed or upgraded cluster raises its version within moments.
  const shouldRetry = ({ code }: FlotillaError, waitedMs: number): boolean =>
    code === 'UPGRADE_NEEDED' && mayActivate && waitedMs < Math.min(LIMITS.clientUpgradeMs, context.timeoutMs / 2);
  return withRetry(context, { isRead: true, shouldRetry }, async (retry) => {
    const { address } = retry;
    const call = { timeoutMs: retry.attemptTimeoutMs(), signal: undefined };
    const listed = await callNode(context, address, proto.ClusterServiceDefinition, 'listMembers', {}, call);
    pool.activeVersion = Math.max(pool.activeVersion, listed.activeVersion);
    if (pool.activeVersion >= needed.version) return;
    mayActivate = listed.highestVersion >= needed.version;
    if (mayActivate && listed.activeVersion === UNKNOWN_VERSION)
      throw versionError(needed.feature, needed.version, UNKNOWN_VERSION);
    throw new FlotillaError('UPGRADE_NEEDED', `${mayActivate ? 'a cluster member' : address} ${unsupported(needed)}`);
  });
}
