/** A leader that says nothing costs its clients little more than one that has died. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gapsDuring, LEADER_OUTAGES } from '../../support/faults/leader-outages.js';
import { withReadyCluster } from '../../support/processes/cluster.js';

const LASTS_MS = 12_000;
/**
 * On a machine with nothing else to do the longest gaps are near an election time-out, and so they should be for a
 * release: they are printed, and `npm run faults -- leader` measures them. Here it counts that nobody waited until the
 * leader was back.
 */
const GAP_MAX_MS = LASTS_MS - 1000;

for (const [what, outage] of Object.entries(LEADER_OUTAGES))
  test(
    `a leader ${what}: no call of a client waits for it`,
    withReadyCluster({ proxies: outage.isCut === true }, async (cluster, context) => {
      const gaps = await gapsDuring(cluster, outage, { lastsMs: LASTS_MS });
      for (const [client, byCall] of Object.entries(gaps)) {
        context.diagnostic(`a client ${client}: ${JSON.stringify(byCall)}`);
        for (const [call, gapMs] of Object.entries(byCall))
          assert.ok(gapMs < GAP_MAX_MS, `${client}, ${call}: ${gapMs} ms`);
      }
    }),
  );
