import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { blocksOf } from '../../support/docs.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const EVENTS = 300;

type Follow = (onEvent: (event: { readonly data: string }) => void) => void;

test(
  "the WebSocket guide's example receives every event once and in order, even if the node is killed",
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    const program = blocksOf('guides/websockets.md', node).find(({ language }) => language === 'js');
    let isOver = false;
    const sockets = new Set<WebSocket>();
    /** Behaves like a browser's WebSocket, which does not throw on an unhandled connection error. */
    class Socket extends WebSocket {
      constructor(url: string) {
        super(url);
        this.on('error', () => undefined);
        sockets.add(this);
      }
    }
    const later = (run: (...args: unknown[]) => void, ms: number, ...args: unknown[]): unknown =>
      !isOver && setTimeout(run, ms, ...args);
    const follow = new Function('WebSocket', 'setTimeout', `${program?.text}; return follow;`)(Socket, later) as Follow;

    const heard: string[] = [];
    follow(({ data }) => heard.push(data));
    const client = cluster.client();
    for (let at = 0; at < EVENTS; at++) {
      await client.append([{ namespace: `/orders/${at % 7}`, data: `${at}` }, { namespace: '/users' }]);
      if (at === EVENTS / 2) {
        await node.kill('SIGKILL');
        node.start();
      }
    }
    await until('all events are received', () => heard.length >= EVENTS);
    isOver = true;
    for (const socket of sockets) socket.terminate();
    assert.ok(sockets.size > 1, 'the connection broke');
    assert.deepEqual(
      heard,
      Array.from({ length: EVENTS }, (_, at) => `${at}`),
    );
  }),
);
