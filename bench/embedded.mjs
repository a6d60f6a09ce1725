// Measures the life cycle of a test cluster, and aggregate loads from an embedded store and from a server.
//   node bench/embedded.mjs [--rounds 30] [--loads 2000] [--port 7200]
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { FlotillaClient } from '../dist/client.cjs';
import { open } from '../dist/src/node/index.js';
import { createTestCluster } from '../dist/testing.cjs';
import { startCluster } from './cluster.mjs';

const option = (value) => ({ type: 'string', default: value });
const { values } = parseArgs({ options: { rounds: option('30'), loads: option('2000'), port: option('7200') } });

/** Alternates between the actions, so that noise affects them equally. An extra fifth of the rounds is a warm-up. */
async function measure(rounds, actions) {
  const runs = Object.entries(actions).map(([name, action]) => ({ name, action, times: [] }));
  for (let round = -Math.ceil(rounds / 5); round < rounds; round++) {
    for (const { action, times } of runs) {
      const startMs = performance.now();
      await action();
      if (round >= 0) times.push(performance.now() - startMs);
    }
  }
  for (const { name, times } of runs) {
    times.sort((a, b) => a - b);
    const at = (share) => times[Math.floor(share * times.length)].toFixed(2);
    console.log(`${name}: median ${at(0.5)} ms, p95 ${at(0.95)} ms`);
  }
}

for (const nodes of [1, 3]) {
  await measure(Number(values.rounds), {
    [`${nodes}-node test cluster: start, append, close`]: async () => {
      const cluster = await createTestCluster({ nodes });
      await cluster.client.produce({ namespace: '/a', data: { n: 1 } });
      await cluster.close();
    },
  });
}

const server = await startCluster({ size: 1, portBase: Number(values.port) });
const remote = new FlotillaClient({ hosts: server.hosts });
let store;
try {
  store = await open({ dataDir: join(server.directory, 'embedded') });
  for (const length of [10, 100]) {
    const namespace = `/accounts/${length}`;
    for (let count = 0; count < length; count++)
      await Promise.all([store.client, remote].map((client) => client.produce({ namespace, data: { n: 1 } })));
    const load = (client) => async () =>
      assert.equal(await client.aggregate(namespace, 0, (sum, event) => sum + event.json().n).read(), length);
    await measure(Number(values.loads), {
      [`aggregate of ${length} events, embedded`]: load(store.client),
      [`aggregate of ${length} events, loopback`]: load(remote),
    });
  }
} finally {
  await Promise.all([remote.close(), store?.close()]);
  await server.stop();
}
