import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Counters, trafficBetween } from '../../web/overview/traffic.ts';

function node(actorId: number, uptimeMs: number, eventsIn: number, counts = [0, 0, 0]): Counters {
  const appendLatency = [1000, 5000, null].map((maxUs, at) => ({ maxUs, count: counts[at] ?? 0 }));
  return { actorId, uptimeMs, eventsIn, eventsOut: 2 * eventsIn, appendLatency };
}

test('traffic combines the rates and histograms of all nodes', () => {
  const before = [node(1, 1000, 100, [7, 7, 7]), node(2, 5000, 0)];
  const after = [node(1, 3000, 300, [17, 17, 17]), node(2, 6000, 50, [0, 80, 90])];
  assert.deepEqual(trafficBetween(before, after), {
    appendedPerSecond: 150,
    readPerSecond: 300,
    medianMs: 3,
    p99Ms: 5,
  });
});

test('a restarted or new node causes no spike', () => {
  const traffic = trafficBetween([node(1, 9000, 500)], [node(1, 100, 7, [1, 1, 1]), node(2, 9000, 1e6)]);
  assert.deepEqual(traffic, { appendedPerSecond: 0, readPerSecond: 0, medianMs: null, p99Ms: null });
});
