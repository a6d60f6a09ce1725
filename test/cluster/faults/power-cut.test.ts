import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { counterOf } from '../../support/clients/ledger.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import type { DumpedEvent } from '../../support/processes/cluster-node.ts';
import { scaled } from '../../support/scale.ts';

const ROUNDS = scaled(3, 20);
const WORKERS = 16;

test(
  `killing all three nodes ${ROUNDS} times during writes loses or reorders no acknowledged event`,
  // The short election timeout only speeds up the rounds. The guarantees do not depend on it.
  withReadyCluster({ args: ['--election-timeout', '400ms'] }, async (cluster, context) => {
    const client = cluster.client({ timeoutMs: 60_000 });
    const producers = new RecordedProducers((event) => client.produce(event), { workers: WORKERS, isPaced: true });
    let before: DumpedEvent[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      // Kills the nodes at a different point in each round.
      await producers.progress(20 + 7 * round);
      const acknowledged = [...producers.acknowledged];
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
      await cluster.start();
      const dump = await cluster.node((round % 3) + 1).dump(proto.Consistency.CONFIRMED);
      assert.deepEqual(dump.slice(0, before.length), before, `round ${round + 1}: the earlier events are unchanged`);
      for (const [data, id] of acknowledged) {
        const event = dump[counterOf(id) - 1];
        assert.deepEqual([event?.id, event?.data], [id, data], `round ${round + 1}`);
      }
      before = dump;
    }
    await producers.progress(WORKERS);
    await producers.stop();
    const dump = await cluster.equalDumps();
    producers.verify(dump);
    assert.equal(producers.refused.size + producers.unknown.size, 0, 'the client retries automatically');
    context.diagnostic(`${dump.length} events, ${dump.length - producers.acknowledged.size} of them duplicates`);
  }),
);
