import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RaftGroup } from '../../../src/raft-group/index.js';
import { withEmbeddedCluster } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';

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
