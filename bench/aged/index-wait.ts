import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../../src/client/index.ts';

/** A node indexes its latest events only when a query needs them. A query during a build would slow the build down. */
const SMALL_LAG_EVENTS = 5000;

export const indexPathOf = (dataDir: string): string => join(dataDir, 'node-1/groups/1/index');

/** Waits until a node has indexed its stream and is not merging runs. Rejects if it stops. */
export async function untilIndexed(
  dataDir: string,
  client: FlotillaClient,
  metrics: () => Promise<string>,
): Promise<void> {
  const path = indexPathOf(dataDir);
  // A single look could come before the index is opened, or between two merges.
  for (let quiet = 0; quiet < 3; await sleep(100)) {
    const lag = Number(/^flotilla_index_lag_events\S* (\S+)/m.exec(await metrics())?.[1]);
    const names = existsSync(path) ? readdirSync(path) : [];
    const isMerging = names.some((name) => name.endsWith('.tmp'));
    quiet = lag <= SMALL_LAG_EVENTS && !isMerging ? quiet + 1 : 0;
  }
  await client.aggregate({ tags: ['customer:none'] }, 0, (events) => events + 1).read();
}
