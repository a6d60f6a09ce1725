import type { FlotillaError } from '../../base/index.js';

/**
 * Resolves when the connection of a call stands. Rejects with the call's own failure, which comes at once where nothing
 * listens there, or with UNREACHABLE when an attempt takes too long.
 */
export async function connected(
  client: { waitForReady(timeoutMs: number): Promise<void> },
  call: { readonly ended: Promise<FlotillaError | undefined> },
  timeoutMs: number,
): Promise<void> {
  const failed = call.ended.then((error) => {
    if (error !== undefined) throw error;
  });
  const ready = client.waitForReady(timeoutMs);
  // Whichever loses the race may reject later: that is no news any more.
  failed.catch(() => undefined);
  ready.catch(() => undefined);
  await Promise.race([failed, ready]);
}
