import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaError } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { parseEventId } from '../../../src/event/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { ROOT } from '../../support/processes/command-process.ts';
import { scaled } from '../../support/scale.ts';

const TIMEOUT_MS = scaled(10_000, 30_000);
const LOAD_MS = scaled(14_000, 75_000);
const STREAMS = scaled(8, 100);
const DISK_BYTES_PER_SECOND = 4 * 2 ** 20;
const EVENT = { namespace: '/load', data: Buffer.alloc(130 * 1024) };
/** The interval between appends that offers four times the disks' write throughput. */
const INTERVAL_MS = (1000 * STREAMS * EVENT.data.length) / (4 * DISK_BYTES_PER_SECOND);

/** Produces at a fixed rate without waiting for receipts, and returns the outcomes. */
async function overload(client: FlotillaClient): Promise<string[]> {
  const outcomes: Promise<string>[] = [];
  for (const startMs = performance.now(); outcomes.length < LOAD_MS / INTERVAL_MS;) {
    outcomes.push(
      client.produce(EVENT).then(
        () => 'OK',
        ({ code }: FlotillaError) => code,
      ),
    );
    await sleep(Math.max(0, startMs + outcomes.length * INTERVAL_MS - performance.now()));
  }
  return await Promise.all(outcomes);
}

test(
  'overload that outlasts the client timeout causes rejections instead of unknown outcomes',
  withCluster({ nodes: scaled(1, 3) }, async (cluster, t) => {
    for (const node of cluster.nodes) {
      node.program = ['--require', join(ROOT, 'test/support/faults/slow-appends.cjs'), ...node.program];
      node.environment = { DISK_BYTES_PER_SECOND: String(DISK_BYTES_PER_SECOND) };
    }
    await cluster.start();
    const clients: FlotillaClient[] = [];
    for (let at = 0; at < STREAMS; at++) {
      const client = cluster.client({ stream: `s${at}`, timeoutMs: TIMEOUT_MS });
      await client.createStream(`s${at}`);
      clients.push(client);
    }
    const outcomes = await Promise.all(clients.map(overload));
    const counts: Record<string, number> = {};
    for (const code of outcomes.flat()) counts[code] = (counts[code] ?? 0) + 1;
    t.diagnostic(JSON.stringify(counts));
    const { OK: accepted = 0, TOO_MANY_REQUESTS: refused = 0 } = counts;
    assert.ok(refused > 0);
    // With several nodes, a starved machine can also cause leader changes.
    assert.ok(accepted + refused >= scaled(1, 0.995) * outcomes.flat().length);
    for (const [at, client] of clients.entries()) {
      const acknowledged = outcomes[at]?.filter((code) => code === 'OK').length ?? 0;
      const { lastId } = await client.append([{ namespace: '/end', data: '' }]);
      assert.ok(acknowledged > 0);
      const unknown = outcomes[at]?.filter((code) => code === 'OUTCOME_UNKNOWN').length ?? 0;
      const stored = parseEventId(lastId, 'id').counter - 1;
      assert.ok(acknowledged <= stored && stored <= acknowledged + unknown, 'no rejected event was stored');
    }
  }),
);
