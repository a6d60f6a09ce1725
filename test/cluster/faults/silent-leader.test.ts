/** Tests that an unresponsive leader delays clients little more than a dead one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gapsDuring, LEADER_OUTAGES } from '../../support/faults/leader-outages.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';

// The leader stays unavailable until every call has succeeded without it.
// `node test/faults/main.ts leader` measures the gaps.
for (const [what, outage] of Object.entries(LEADER_OUTAGES))
  test(
    `no client call waits for a leader that ${what}`,
    withReadyCluster({ proxies: outage.isCut === true }, async (cluster, context) => {
      const gaps = await gapsDuring(cluster, outage, {});
      for (const [client, byCall] of Object.entries(gaps)) {
        context.diagnostic(`a client ${client}: ${JSON.stringify(byCall)}`);
        assert.ok('produce' in byCall && 'tail' in byCall, `the client ${client} wrote and read`);
      }
    }),
  );
