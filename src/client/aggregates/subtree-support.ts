import { toFlotillaError, VERSION_5 } from '../../base/index.js';
import { isUnknownMethod } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import type { ClientContext } from '../connection/retry-state.js';

/** The connection pools that have asked for the cluster's version. */
const ASKED = new WeakSet<object>();

export function supportsSubtrees({ pool }: ClientContext): boolean {
  return pool.activeVersion >= VERSION_5;
}

/**
 * Fetches the cluster version before a client's first load, so that all its loads select events in the same way (by
 * subtree or by glob) and find the same snapshots. Does not wait for an upgrade, because older clusters support globs.
 * Returns undefined if no request is needed.
 */
export function askForSubtrees(context: ClientContext, signal: AbortSignal | undefined): Promise<void> | undefined {
  return supportsSubtrees(context) || ASKED.has(context.pool) ? undefined : ask(context, signal);
}

/**
 * Records that cluster version 5 is active if a read reported an erasure generation, which nodes do only from that
 * version on. This is how a load notices a later upgrade.
 */
export function noteGeneration({ pool }: ClientContext, erasureGeneration: number | undefined): void {
  if (erasureGeneration !== undefined) pool.activeVersion = Math.max(pool.activeVersion, VERSION_5);
}

async function ask(context: ClientContext, signal: AbortSignal | undefined): Promise<void> {
  const { pool } = context;
  try {
    const listed = await callWithRetry(context, proto.ClusterServiceDefinition, 'listMembers', {}, { signal });
    pool.activeVersion = Math.max(pool.activeVersion, listed.activeVersion);
  } catch (error) {
    // If the node rejects only this call, the read can still succeed. Any other failure would also affect the read.
    const { code } = toFlotillaError(error);
    if (code !== 'PERMISSION_DENIED' && code !== 'UPGRADE_NEEDED' && !isUnknownMethod(toFlotillaError(error)))
      throw error;
  }
  ASKED.add(pool);
}
