import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EVENTS, fill, startConsumers } from '../support/clients/billing-consumers.ts';
import { withReadyCluster } from '../support/processes/cluster.ts';
import { until } from '../support/until.ts';

test(
  "consumers share a group's events in namespace order, even if the leader dies",
  withReadyCluster({}, async (cluster) => {
    await fill(cluster);
    const done = new Map<string, number>();
    const last = new Map<string, number>();
    const at = new Set<number>();
    const group = startConsumers(cluster, 4, { glob: '/orders/*' }, async ({ event, attempt }, member) => {
      at.add(member);
      if (attempt === 1 && !done.has(event.id)) {
        assert.ok(event.counter > (last.get(event.namespace) ?? 0), `${event.id} was delivered out of order`);
        last.set(event.namespace, event.counter);
      }
      await new Promise((resolve) => setTimeout(resolve, 1));
      done.set(event.id, (done.get(event.id) ?? 0) + 1);
    });
    await until('a third of the events are processed', () => done.size > EVENTS / 3);
    const leader = await cluster.leader();
    await leader.kill('SIGKILL');
    leader.start();
    await until('all events are processed', () => done.size === EVENTS, { state: () => String(done.size) });
    const client = cluster.client();
    const info = await until('the group has no lag', async () => {
      const found = await client.group('billing').info();
      return found.lag === 0 && found.inFlight === 0 ? found : undefined;
    });
    await group.stop();
    assert.equal(at.size, 4);
    assert.equal(info.acknowledged, EVENTS);
  }),
);
