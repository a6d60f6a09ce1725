import type { FlotillaError } from '../../base/index.ts';

/**
 * Resolves when the call's connection is established. Rejects with the call's own error, which is immediate if the port
 * is closed, or with UNREACHABLE after the timeout.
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
  // The loser of the race may reject later. Avoid an unhandled rejection.
  failed.catch(() => undefined);
  ready.catch(() => undefined);
  await Promise.race([failed, ready]);
}
