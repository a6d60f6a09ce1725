import type { Replication } from '../../cluster/index.js';
import { roleOf } from '../../service/index.js';
import type { SpaceGuard } from '../../storage/index.js';
import { DEFAULT_GROUP } from '../../stream/index.js';
import type { Metrics } from '../../telemetry/index.js';

/** Updates the gauges of release 0.1.0a for a scrape. */
export function mirrorDeprecated({ groups, streams }: Replication, space: SpaceGuard, metrics: Metrics): void {
  const stream = streams.get(DEFAULT_GROUP);
  if (stream !== undefined) metrics.raftRole.set(roleOf(stream));
  metrics.quietGroups.set([...groups.all].filter(({ isQuiesced }) => isQuiesced).length);
  metrics.diskReserveBytes.set(space.ballastBytes);
  metrics.diskRoom.set(space.pressure === 'ok' ? 'ample' : space.pressure);
}
