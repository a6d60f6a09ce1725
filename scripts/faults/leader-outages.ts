/** How long clients wait for a leader that is gone, by the way in which it went. */
import { Cluster } from '../../test/support/cluster.js';
import { type Gaps, gapsDuring, LEADER_OUTAGES, type LeaderOutage } from '../../test/support/leader-outages.js';

const PAUSES_MS = [2_500, 5_000, 15_000];
const OTHERS_MS = [5_000];
/** What a node does that comes back may hold clients up, too. */
const AFTERWARDS_MS = 2_000;

/** Prints a row for each client of each outage, in milliseconds, and at the end the longest gaps of all rounds. */
export async function leaderOutages(
  rounds: number,
  print: (row: Record<string, number | string>) => void,
): Promise<void> {
  const longest: Record<string, Record<string, number>> = {};
  for (let round = 1; round <= rounds; round++)
    for (const [what, outage] of Object.entries(LEADER_OUTAGES))
      for (const lastsMs of what === 'is paused' ? PAUSES_MS : OTHERS_MS)
        for (const [client, gaps] of Object.entries(await gapsIn(outage, lastsMs))) {
          const name = `${what} for ${lastsMs / 1000} s, client ${client}`;
          print({ round, leader: name, ...gaps });
          const before = longest[name] ?? {};
          const most = Object.entries(gaps).map(([call, ms]) => [call, Math.max(before[call] ?? 0, ms)]);
          longest[name] = Object.fromEntries(most);
        }
  console.table(longest);
}

/** In a cluster of its own. */
async function gapsIn(outage: LeaderOutage, lastsMs: number): Promise<Gaps> {
  const cluster = await Cluster.plan({ proxies: outage.isCut === true });
  try {
    await cluster.start();
    return await gapsDuring(cluster, outage, { lastsMs, afterwardsMs: AFTERWARDS_MS });
  } finally {
    await cluster.close();
  }
}
