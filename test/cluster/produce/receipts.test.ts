import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { withCluster } from '../../support/processes/cluster.ts';
import { COMMAND } from '../../support/processes/command-process.ts';
import { scaled } from '../../support/scale.ts';

const PRELOAD = fileURLToPath(new URL('../../support/faults/held-syncs.cjs', import.meta.url));
const HELD_MS = 300;
const RECEIPTS = scaled(2, 5);

test(
  'a receipt waits until two of three disks have synced the event, even if two are slow',
  withCluster({}, async (cluster, context) => {
    for (const node of [cluster.node(1), cluster.node(2)]) {
      node.program = ['--require', PRELOAD, COMMAND];
      node.environment = { HELD_SYNCS_MS: String(HELD_MS) };
    }
    await cluster.start();
    // This must hold regardless of which node leads and which one receives the call.
    for (const node of cluster.nodes) {
      const client = cluster.client({ hosts: [node.address], followLeader: false });
      const tookMs: number[] = [];
      while (tookMs.length < RECEIPTS) {
        const beganMs = performance.now();
        assert.equal((await client.produce({ namespace: '/receipts' })).replicas, 2);
        tookMs.push(Math.round(performance.now() - beganMs));
      }
      context.diagnostic(`at node ${node.actor}: ${tookMs.join(', ')} ms`);
      assert.ok(Math.min(...tookMs) >= HELD_MS, `node ${node.actor} gave a receipt too early: ${tookMs.join(', ')} ms`);
    }
  }),
);
