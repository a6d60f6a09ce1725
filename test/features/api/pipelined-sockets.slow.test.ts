import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const MESSAGES = 300;
/** Rejected by the parser, rejected by the stream, and not stored. */
const SPECIAL = new Map<number, object>([
  [100, { unknown: 1 }],
  [150, { namespace: '/$reserved' }],
  [200, { namespace: '/a', durable: false }],
]);

test(
  'publishes that overlap keep their order and share log entries, also through a node without a replica',
  withEmbeddedCluster({}, async (cluster) => {
    await cluster.client().createStream('one', { replicas: 1 });
    for (const stream of ['default', 'one'])
      for (const { actor, port } of cluster.nodes) {
        const socket = new WebSocket(`ws://127.0.0.1:${port + 1000}/v1/streams/${stream}/socket`);
        const replies: { op: string; ref: string; firstId?: string; logIndex?: number }[] = [];
        socket.on('message', (text) => replies.push(JSON.parse(String(text))));
        await once(socket, 'open');
        const refs = Array.from({ length: MESSAGES }, (_, at) => String(at));
        for (const ref of refs) {
          const event = SPECIAL.get(Number(ref)) ?? { namespace: `/from/${actor}`, data: ref };
          socket.send(JSON.stringify({ op: 'publish', ref, events: [event] }));
        }
        await until('every message has its reply', () => replies.length === MESSAGES);
        socket.close();
        const refsOf = (wanted: typeof replies) => wanted.map(({ ref }) => ref);
        assert.deepEqual(refsOf(replies), refs);
        assert.deepEqual(refsOf(replies.filter(({ op }) => op === 'error')), ['100', '150']);
        const receipts = replies.filter(({ firstId }) => firstId !== undefined);
        const events = await Array.fromAsync(cluster.client({ stream }).read({ glob: `/from/${actor}` }));
        assert.deepEqual(
          events.map((event) => [event.id, event.text()]),
          receipts.map(({ firstId, ref }) => [firstId, ref]),
        );
        assert.equal(events.length, MESSAGES - SPECIAL.size);
        if (stream === 'default') assert.ok(new Set(receipts.map(({ logIndex }) => logIndex)).size < events.length);
      }
  }),
);
