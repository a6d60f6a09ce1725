/** Time is simulated, so the numbers of attempts are the same on every machine. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Delivery, FlotillaClient } from '../../../src/client/index.ts';
import { inSimulatedTime } from '../../support/fakes/simulated-time.ts';
import { startTestCluster } from '../../support/in-memory.ts';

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
          for await (const delivery of client.group('jobs', { glob: '/job', start: 'beginning' }).deliveries()) {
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

const TICK = [{ namespace: '/counter' }];
const countOf = (client: FlotillaClient) => client.aggregate('/counter', 0, (count) => count + 1);

const HURRIED: Record<string, (connect: (timeoutMs?: number) => FlotillaClient) => Promise<unknown>> = {
  'a short timeout': (connect) => countOf(connect(300)).change(() => TICK),
  'a signal': (connect) => countOf(connect()).change(() => TICK, { signal: AbortSignal.timeout(300) }),
  async 'an expected position'(connect) {
    const counter = countOf(connect());
    await counter.change(() => TICK, { expectPosition: (await counter.load()).position });
  },
  async 'a short lease'(connect) {
    const client = connect();
    for await (const delivery of client.group('jobs', { glob: '/counter', ackTimeoutMs: 1000 }).deliveries())
      return await countOf(client).change(() => sleep(700, TICK), { delivery });
  },
};

for (const [name, hurry] of Object.entries(HURRIED))
  test(`a command with ${name} succeeds during the turn of another`, (context) =>
    inSimulatedTime(1, async () => {
      // The original uses real time.
      context.mock.method(AbortSignal, 'timeout', (ms: number) => {
        const controller = new AbortController();
        setTimeout(() => controller.abort(), ms);
        return controller.signal;
      });
      await using cluster = await startTestCluster({ nodes: 1 });
      let hurried: Promise<unknown> | undefined;
      await countOf(cluster.connect()).change(async (count) => {
        // The second loss reserves the turn.
        if (count < 2) await cluster.client.append(TICK);
        else hurried ??= hurry((timeoutMs) => cluster.connect({ timeoutMs })).then(() => 'appended', String);
        return await sleep(900, TICK);
      });
      assert.equal(await hurried, 'appended');
      assert.equal(await countOf(cluster.client).read(), 4);
    }));
