/** Measures how long clients are blocked by each kind of leader failure. */

import { type Gaps, gapsDuring, LEADER_OUTAGES, type LeaderOutage } from '../support/faults/leader-outages.ts';
import { Cluster } from '../support/processes/cluster.ts';

const PAUSES_MS = [2_500, 5_000, 15_000];
const OTHERS_MS = [5_000];
/** Keep measuring for this long after the outage, because a returning node can also stall clients. */
const AFTERWARDS_MS = 2_000;

interface Case {
  readonly title: string;
  readonly outage: LeaderOutage;
  readonly lastsMs: number;
  /** The name of a stream to create on three of four nodes. If undefined, uses `default` on three nodes. */
  readonly stream: string | undefined;
}

const CASES: readonly Case[] = [undefined, 'created'].flatMap((stream) =>
  Object.entries(LEADER_OUTAGES).flatMap(([what, outage]) =>
    (what === 'is paused' ? PAUSES_MS : OTHERS_MS).map((lastsMs) => {
      const title = `of ${stream ?? 'default'} ${what} for ${lastsMs / 1000} s`;
      return { title, outage, lastsMs, stream };
    }),
  ),
);

/** Prints each client's gaps in milliseconds for each outage, and finally the longest gaps of all rounds. */
export async function leaderOutages(
  rounds: number,
  only: RegExp,
  print: (row: Record<string, number | string>) => void,
): Promise<void> {
  const longest: Record<string, Record<string, number>> = {};
  for (let round = 1; round <= rounds; round++)
    for (const each of CASES.filter(({ title }) => only.test(title)))
      for (const [client, gaps] of Object.entries(await gapsIn(each))) {
        const name = `${each.title}, client ${client}`;
        print({ round, leader: name, ...gaps });
        const before = longest[name] ?? {};
        const most = Object.entries(gaps).map(([call, ms]) => [call, Math.max(before[call] ?? 0, ms)]);
        longest[name] = Object.fromEntries(most);
      }
  console.table(longest);
}

/** Runs one case in a new cluster. */
async function gapsIn({ outage, lastsMs, stream }: Case): Promise<Gaps> {
  const cluster = await Cluster.plan({ nodes: stream === undefined ? 3 : 4, proxies: outage.isCut === true });
  try {
    await cluster.start();
    if (stream !== undefined) await cluster.client().createStream(stream);
    return await gapsDuring(cluster, outage, { stream, lastsMs, afterwardsMs: AFTERWARDS_MS });
  } finally {
    await cluster.close();
  }
}
