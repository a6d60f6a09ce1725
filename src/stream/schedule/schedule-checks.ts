import { FlotillaError, invalidArgument, LIMITS, VERSION_4 } from '../../base/index.js';
import { dueTimesIn } from '../../event/index.js';
import type { PackedBody } from '../../wire/index.js';
import type { StreamOptions } from '../stream-group.js';

const POLL_MS = 20;
/** Shorter than the timeout after which a client abandons a node and treats the outcome as unknown. */
const WAIT_MS = 300;

/**
 * Throws UPGRADE_NEEDED unless every cluster member supports delivery times. Followers check too, before they forward.
 * A new cluster takes a moment to activate its version, so a replica that has just started waits briefly and then
 * throws the retryable NOT_READY.
 */
export async function requireScheduling(
  { activeVersion, clock }: StreamOptions,
  startedMs: number,
  arrivedMs: number,
): Promise<void> {
  while (activeVersion.current < VERSION_4) {
    const isStarting = arrivedMs - startedMs < LIMITS.scheduleActivationMs;
    if (!isStarting || clock.nowMs() - arrivedMs >= WAIT_MS)
      throw new FlotillaError(
        isStarting ? 'NOT_READY' : 'UPGRADE_NEEDED',
        `scheduled delivery requires cluster version ${VERSION_4}, but version ${activeVersion.current} is active; ` +
          'upgrade and start every member',
      );
    await new Promise<void>((resolve) => clock.after(POLL_MS, resolve));
  }
}

/** Returns an error if the batch has an event that would expire before it is due. */
export function maxAgeRejection(options: StreamOptions, { body, count }: PackedBody): FlotillaError | undefined {
  const { group, clock, initialSettings } = options;
  const { maxAgeMs = 0 } = group.state.machine.settings ?? initialSettings ?? {};
  if (maxAgeMs <= 0) return undefined;
  const nowMs = group.time.stamp()?.timestampMs ?? clock.utcMs();
  const times = dueTimesIn(body, count, nowMs);
  const position = times.findIndex((dueMs) => dueMs > nowMs + maxAgeMs);
  const dueMs = times[position];
  if (dueMs === undefined) return undefined;
  return invalidArgument(
    `events[${position}]: the delivery time ${new Date(dueMs).toISOString()} is beyond the stream's max-age of ` +
      `${maxAgeMs} ms; nothing was appended: choose an earlier time or raise max-age`,
  );
}
