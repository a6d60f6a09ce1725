/** Tests tracing an event's descendants and ancestors through the parent ids that producers set. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, type Caller, counter, LIMITS } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import type { NewEvent } from '../../src/event/index.ts';
import { unrestricted } from '../../src/service/index.ts';
import { ReadResources } from '../../src/service/read/read-resources.ts';
import { type TraceRequest, TraceUseCases } from '../../src/service/traces.ts';
import { singleNodeDispatcher } from '../support/fakes/calls.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

/**
 * Creates a stream in which event n has the parent counter `parents[n - 1]`. 0 means no parent, and a fraction such as
 * 1.5 means that counter with another actor id.
 */
async function streamOf(parents: readonly number[], type?: string): Promise<TestCluster> {
  const cluster = new TestCluster({ founders: [1], cacheBytes: 400 });
  await cluster.elect(1);
  const events = parents.map((parent): NewEvent => {
    const actor = actorId(Number.isInteger(parent) ? 1 : 2);
    const parentId = parent === 0 ? undefined : { counter: counter(Math.floor(parent)), actor };
    return { namespace: '/n', data: Buffer.alloc(50), parentId, type };
  });
  for (let at = 0; at < events.length; at += 2000) {
    void cluster.stream(1).submit(packBody(events.slice(at, at + 2000)));
    await cluster.settle();
  }
  return cluster;
}

interface Answer {
  /** `COUNTER:DEPTH` of each event. */
  readonly events: readonly string[];
  readonly parts: number;
  readonly truncated: boolean;
}

async function traceOf(
  cluster: TestCluster,
  request: Partial<TraceRequest>,
  caller = unrestricted('test'),
): Promise<Answer> {
  const stream = cluster.stream(1);
  const streams = {
    find: () => stream,
    seek: async () => stream,
    leaderAddress: () => undefined,
    memberAddresses: () => [],
  };
  const traces = new TraceUseCases(streams, new ReadResources(), singleNodeDispatcher(streams));
  const events: string[] = [];
  let [parts, truncated] = [0, false];
  const asked = { stream: '', id: '1.1', ...request };
  for await (const part of traces.trace(caller, asked, new AbortController().signal)) {
    assert.ok(!truncated, 'the part marked as truncated must be the last');
    events.push(...part.events.map(({ id, depth }) => `${id.counter}:${depth}`));
    truncated = part.truncated;
    parts++;
  }
  return { events, parts, truncated };
}

//      1
//    2   3 ── 6
//   4 5     7
const TREE = [0, 1, 1, 2, 2, 3, 3, 0, 7];

test('traces descendants in stream order, or ancestors, up to the depth and limit', async () => {
  const cluster = await streamOf(TREE);
  const eventsOf = async (request: Partial<TraceRequest>): Promise<unknown> => {
    const { events, truncated } = await traceOf(cluster, request);
    return truncated ? [...events, '…'] : events;
  };
  assert.deepEqual(await eventsOf({}), ['1:0', '2:1', '3:1', '4:2', '5:2', '6:2', '7:2', '9:3']);
  assert.deepEqual(await eventsOf({ id: '3.1' }), ['3:0', '6:1', '7:1', '9:2']);
  assert.deepEqual(await eventsOf({ depth: 1 }), ['1:0', '2:1', '3:1']);
  assert.deepEqual(await eventsOf({ limit: 4 }), ['1:0', '2:1', '3:1', '4:2', '…']);
  assert.deepEqual(await eventsOf({ limit: 8 }), ['1:0', '2:1', '3:1', '4:2', '5:2', '6:2', '7:2', '9:3']);
  assert.deepEqual(await eventsOf({ id: '8.1' }), ['8:0']);
  assert.deepEqual(await eventsOf({ id: '9.1', up: true }), ['9:0', '7:1', '3:2', '1:3']);
  assert.deepEqual(await eventsOf({ id: '9.1', up: true, depth: 1 }), ['9:0', '7:1']);
  assert.deepEqual(await eventsOf({ id: '9.1', up: true, limit: 3 }), ['9:0', '7:1', '3:2', '…']);
});

test('ignores a parent id that is the event itself, is later, has another actor or is unknown', async () => {
  // Event 1 is its own parent, 2 and 3 are each other's, 4 has a parent id with the wrong actor, and 5 has one far
  // beyond the end.
  const cluster = await streamOf([1, 3, 2, 1.5, 9000]);
  for (const [id, down, up] of [
    ['1.1', ['1:0'], ['1:0']],
    ['2.1', ['2:0', '3:1'], ['2:0']],
    ['3.1', ['3:0'], ['3:0', '2:1']],
    ['4.1', ['4:0'], ['4:0']],
    ['5.1', ['5:0'], ['5:0']],
  ] as const) {
    assert.deepEqual((await traceOf(cluster, { id })).events, down, `the descendants of ${id}`);
    assert.deepEqual((await traceOf(cluster, { id, up: true })).events, up, `the ancestors of ${id}`);
  }
});

test('a trace stops at ancestors that retention deleted, but keeps their descendants', async () => {
  const cluster = await streamOf(TREE);
  void cluster.stream(1).changeSettings({ maxEvents: 7 });
  await cluster.settle();
  await cluster.advance(1100);
  assert.equal(cluster.stream(1).first.firstCounter, 3);
  assert.deepEqual((await traceOf(cluster, { id: '9.1', up: true })).events, ['9:0', '7:1', '3:2']);
  assert.deepEqual((await traceOf(cluster, { id: '3.1' })).events, ['3:0', '6:1', '7:1', '9:2']);
  await assert.rejects(traceOf(cluster, {}), {
    code: 'POSITION_REMOVED',
    message: /^id: .*the first retained event is 0+300001$/,
  });
});

test('a trace is limited in events and text length, and is sent in parts', async () => {
  const wide = await streamOf([0, ...new Array<number>(LIMITS.tracedEvents + 500).fill(1)]);
  const all = await traceOf(wide, {});
  assert.deepEqual([all.events.length, all.truncated], [LIMITS.tracedEvents, true]);
  assert.ok(all.parts > 4, `${all.parts} parts`);
  assert.equal((await traceOf(wide, { limit: Number.MAX_SAFE_INTEGER })).events.length, LIMITS.tracedEvents);
  const type = 't'.repeat(8000);
  const long = await traceOf(await streamOf([0, ...new Array<number>(2500).fill(1)], type), {});
  assert.deepEqual([long.events.length, long.truncated], [Math.floor(LIMITS.tracedTextLength / 8002), true]);
});

test('rejects an invalid trace request and names the field', async () => {
  const cluster = await streamOf(TREE);
  const refusals: readonly (readonly [Partial<TraceRequest>, code: string, says: RegExp])[] = [
    [{ id: '' }, 'INVALID_ARGUMENT', /^id: /],
    [{ id: '4.' }, 'INVALID_ARGUMENT', /^id: /],
    [{ depth: -1 }, 'INVALID_ARGUMENT', /^depth: -1 is negative/],
    [{ limit: -5 }, 'INVALID_ARGUMENT', /^limit: -5 is negative/],
    [{ id: '10.1' }, 'NOT_FOUND', /^id: the stream has no event 0000000000000000001000001/],
    [{ id: '1.2' }, 'NOT_FOUND', /^id: the stream has no event 0000000000000000000100002$/],
    [{ incarnation: 'f'.repeat(32) }, 'POSITION_MISMATCH', /^incarnation: /],
  ];
  for (const [request, code, message] of refusals) await assert.rejects(traceOf(cluster, request), { code, message });
});

test('a restricted caller gets the same trace if all events are visible, but after a delay', async () => {
  const limited: Caller = { principal: 'test', permissions: [{ actions: ['read'], streams: [], namespaces: ['/n'] }] };
  // The second trace is larger than the service's buffer.
  for (const cluster of [await streamOf(TREE), await streamOf([0, ...new Array(300).fill(1)], 't'.repeat(200))]) {
    const beganMs = performance.now();
    const answer = await traceOf(cluster, {}, limited);
    assert.ok(performance.now() - beganMs > LIMITS.traceStepMs / 2);
    assert.deepEqual(answer, await traceOf(cluster, {}));
  }
});
