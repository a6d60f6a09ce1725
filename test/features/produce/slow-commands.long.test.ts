/** Time is simulated, so the numbers of attempts are the same on every machine. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Delivery, FlotillaClient } from '../../../src/client/index.js';
import { inSimulatedTime } from '../../support/fakes/simulated-time.js';
import { startTestCluster } from '../../support/in-memory.js';

const CASES = [
  { name: 'a loop', decideMs: 20, loops: 1 },
  { name: 'a loop', decideMs: 138, loops: 1 },
  { name: 'a loop', decideMs: 1500, loops: 1, loopMs: 50 },
  { name: 'three loops', decideMs: 138, loops: 3 },
  { name: 'a loop on a tag', decideMs: 138, loops: 1, scope: { tags: ['counter:1'] } },
  { name: 'a loop, in a worker', decideMs: 138, loops: 1, isJob: true },
  { name: 'a loop, through a follower', decideMs: 138, loops: 1, nodes: 3 },
];

for (const { name, decideMs, loops, loopMs = 5, scope = '/counter', isJob = false, nodes = 1 } of CASES)
  test(`a command that decides for ${decideMs} ms gets its turn against ${name}`, (context) =>
    inSimulatedTime(1, async () => {
      await using cluster = await startTestCluster({ nodes });
      const counterOf = (client: FlotillaClient) => client.aggregate(scope, 0, (count) => count + 1);
      const increment = (count: number, ms: number) =>
        sleep(ms, [{ namespace: '/counter', tags: ['counter:1'], data: String(count) }]);
      const client = cluster.connect({ timeoutMs: 10_000, followLeader: false });
      await client.produce({ namespace: '/job' });
      if (nodes > 1) await cluster.client.transferLeadership((await client.status()).at(-1)?.actorId);
      let isLooping = true;
      const looping = Array.from({ length: loops }, async () => {
        const counter = counterOf(cluster.connect());
        while (isLooping) await counter.change((count) => increment(count, loopMs));
      });
      const decide = context.mock.fn((count: number) => increment(count, decideMs));
      const change = (delivery?: Delivery) => counterOf(client).change(decide, { delivery });
      try {
        if (!isJob) await change();
        else
          for await (const delivery of client.group('jobs', { glob: '/job', start: 'beginning' })) {
            await change(delivery);
            break;
          }
      } finally {
        isLooping = false;
        await Promise.all(looping);
      }
      assert.ok(decide.mock.callCount() <= 6, `${decide.mock.callCount()} attempts`);
      let count = 0;
      for await (const event of client.read({ glob: '/counter' })) assert.equal(event.text(), String(count++));
    }));
