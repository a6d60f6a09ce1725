import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import * as v from 'valibot';
import { defineEvents } from '../../../src/client/index.ts';
import { RaftGroup } from '../../../src/raft-group/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const EVENTS = 5000;
const BATCHES = 50;

test('a rebuild moves to the leader, whose commits need no separate confirmation', (context) =>
  withEmbeddedCluster({}, async (cluster) => {
    const writer = cluster.client();
    // A key waits for the cluster's version.
    await writer.append(new Array(EVENTS).fill({ namespace: '/a' }), { idempotencyKey: 'fill' });
    const leader = await cluster.leader();
    const client = cluster.client({ hosts: (await cluster.followers()).map(({ address }) => address) });
    const { mock } = context.mock.method(RaftGroup.prototype, 'confirmReadIndex');
    const stop = new AbortController();
    let handled = 0;
    const handle = (events: readonly unknown[]): void => {
      handled += events.length;
      if (handled === EVENTS) stop.abort();
    };
    await client.projection('p').run(handle, { batchSize: EVENTS / BATCHES, signal: stop.signal });
    assert.ok(mock.callCount() > 0 && mock.callCount() < BATCHES / 2, `${mock.callCount()} confirmations`);
    await until('the client uses the leader', () => client['context'].hosts.preferred === leader.address);
  })(context));

test('a typed rebuild decodes each batch once, between the previous handler and its commit', (context) =>
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    const inputs = [1, 2, 3].map((n) => ({ namespace: '/a/1', data: { n } }));
    await client.append(inputs, { idempotencyKey: 'fill' });
    const steps: string[] = [];
    const data = v.custom<{ n: number }>((value) => steps.push(`decode ${(value as { n: number }).n}`) > 0);
    const projection = client.typed(defineEvents({ '/a/{id}': { data } })).projection('p');
    const stop = new AbortController();
    const params = new Set<unknown>();
    await projection.run(
      async ([event]) => {
        await turn().then(turn);
        steps.push(`handle ${event?.data.n}`);
        params.add(event?.params);
        if (event?.data.n === inputs.length) stop.abort();
      },
      { batchSize: 1, signal: stop.signal, onProgress: ({ position }) => steps.push(`commit ${position}`) },
    );
    assert.equal(
      steps.join(', '),
      'decode 1, handle 1, decode 2, commit 1, handle 2, decode 3, commit 2, handle 3, commit 3',
    );
    assert.equal(params.size, inputs.length);
  })(context));
