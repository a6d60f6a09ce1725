/** A stopped process accepts connections and never responds, so only the client's own timers can end a call. */
import assert from 'node:assert/strict';
import { setMaxListeners } from 'node:events';
import { test } from 'node:test';
import {
  type Calls,
  callsOfResults,
  endlessCalls,
  everyCall,
  methodsMissingFrom,
  outcomesOf,
} from '../../support/clients/every-call.ts';
import { LinkProxy } from '../../support/faults/link-proxy.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';

const TIMEOUT_MS = 2000;
const LIMIT_MS = 3 * TIMEOUT_MS;
const TIMED_OUT = ['UNREACHABLE', 'DEADLINE_EXCEEDED', 'OUTCOME_UNKNOWN'];

async function assertEnds(calls: Calls, expected: readonly string[]): Promise<void> {
  const outcomes = await outcomesOf(calls, LIMIT_MS);
  assert.deepEqual(
    outcomes.filter(([, outcome]) => !expected.includes(outcome)),
    [],
  );
}

test('against a stopped node', { concurrency: true }, (context) =>
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    const proxies = await Promise.all([LinkProxy.to(node.port), LinkProxy.to(node.port)]);
    context.after(() => Promise.all(proxies.map((proxy) => proxy.close())));
    const several = [node.address, ...proxies.map(({ port }) => `127.0.0.1:${port}`)];
    const scenes = [];
    for (const hosts of [[node.address], several])
      for (const isUsed of [true, false]) {
        const client = cluster.client({ hosts, timeoutMs: TIMEOUT_MS });
        const stop = new AbortController();
        setMaxListeners(0, stop.signal);
        const calls = everyCall(client);
        if (isUsed) {
          Object.assign(calls, await callsOfResults(client, `hosts-${hosts.length}`, stop.signal));
          assert.deepEqual(methodsMissingFrom({ ...calls, ...endlessCalls(client, stop.signal) }), []);
        }
        scenes.push({ client, stop, calls, title: `a ${isUsed ? 'used' : 'new'} client of ${hosts.length} hosts` });
      }
    node.pause();
    const tests = scenes.map(({ client, stop, calls, title }) =>
      context.test(`every call of ${title} ends in time`, async () => {
        const running = Object.entries(endlessCalls(client, stop.signal)).map(([name, call]) => {
          const result = call();
          result.catch(() => undefined);
          return [name, () => result];
        });
        await assertEnds(calls, TIMED_OUT).finally(() => stop.abort());
        await assertEnds(Object.fromEntries(running), ['resolved', 'CANCELLED', ...TIMED_OUT]);
        await assertEnds({ close: () => client.close() }, ['resolved']);
      }),
    );
    await Promise.all(tests).finally(() => node.resume());
  })(context),
);
