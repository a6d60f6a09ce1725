import { type FlotillaError, invalidArgument } from '../../base/index.ts';
import type { PackedBody } from '../../codecs/index.ts';
import { dueTimesIn } from '../../event/index.ts';
import type { StreamOptions } from '../context/stream-options.ts';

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
