import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RecordedProducers } from '../support/clients/recorded-producers.ts';
import { withReadyCluster } from '../support/processes/cluster.ts';
import { scaled } from '../support/scale.ts';

const KILLS = scaled(2, 10);
const WORKERS = 8;

test(
  'a producer continues through repeated leader kills without lost or duplicate events',
  withReadyCluster({}, async (cluster, context) => {
    const client = cluster.client();
    const producers = new RecordedProducers((event) => client.produce(event), { workers: WORKERS, isPaced: true });
    await producers.progress(100);
    for (let kill = 0; kill < KILLS; kill++) {
      const leader = await cluster.leader();
      await leader.kill('SIGKILL');
      const killedMs = performance.now();
      // Writes must progress on the two survivors while the killed node is still down.
      await producers.progress(WORKERS + 1);
      context.diagnostic(
        `kill ${kill + 1}: the next acknowledgements after ${Math.round(performance.now() - killedMs)} ms`,
      );
      assert.notEqual(await cluster.leader(), leader);
      await producers.progress(50);
      leader.start();
      await cluster.ready();
      await producers.progress(50);
    }
    await producers.stop();
    const dump = await cluster.equalDumps();
    producers.verify(dump);
    assert.equal(producers.refused.size + producers.unknown.size, 0, 'the client retries automatically');
    assert.equal(dump.length, producers.acknowledged.size);
  }),
);
