/** Tests that a caller who takes its time leaves a node's shared resources to others. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { actorId, type Caller, counter, LIMITS } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { RelayedCalls } from '../../src/service/context/relayed-calls.ts';
import { unrestricted } from '../../src/service/index.ts';
import { ReadResources } from '../../src/service/read/read-resources.ts';
import { StreamUseCases } from '../../src/service/streams/stream-use-cases.ts';
import { TraceUseCases } from '../../src/service/traces.ts';
import { singleNodeDispatcher } from '../support/fakes/calls.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';
import { until } from '../support/until.ts';
import { readWith } from './read-fixture.ts';

const keyOf = (name: string): Caller => ({ ...unrestricted(name), account: { kind: 'key', name, fingerprint: '' } });
const [SLOW, OTHER] = [keyOf('slow'), keyOf('other')];
const NAMES = Array.from({ length: 5000 }, (_, at) => `/a/${10_000 + at}`);
const REFUSED = { code: 'TOO_MANY_REQUESTS' };

/** Each event has its own namespace, and is the child of the previous one. */
async function node() {
  const cluster = new TestCluster({ founders: [1] });
  await cluster.elect(1);
  const stream = cluster.stream(1);
  const append = async (names: readonly string[]) => {
    const parentOf = (at: number) => (at === 0 ? undefined : { counter: counter(at), actor: actorId(1) });
    void stream.submit(
      packBody(names.map((namespace, at) => ({ namespace, data: Buffer.alloc(0), parentId: parentOf(at) }))),
    );
    await cluster.settle();
  };
  await append(NAMES);
  const streams = {
    find: () => stream,
    seek: async () => stream,
    leaderAddress: () => undefined,
    memberAddresses: () => [],
  };
  const [readResources, dispatcher] = [new ReadResources(), singleNodeDispatcher(streams)];
  const { namespaces } = new StreamUseCases({ streams, readResources, dispatcher, catalogue: undefined as never });
  const { trace } = new TraceUseCases(streams, readResources, dispatcher);
  return {
    stream,
    readResources,
    append,
    list: (caller: Caller, limit = 0) => namespaces(caller, { stream: '', limit }, new AbortController().signal),
    trace: (id: string, up: boolean, caller = SLOW, signal = new AbortController().signal) =>
      trace(caller, { stream: '', id, up }, signal),
  };
}

for (const kind of ['listings', 'traces', 'upward traces'])
  test(`stalled ${kind} do not block a listing or a read of the latest events`, async (t) => {
    const { stream, readResources, list, trace } = await node();
    for (let count = 0; count < LIMITS.namespaceLists; count++) {
      const pages = kind === 'listings' ? list(SLOW) : kind === 'traces' ? trace('1.1', false) : trace('99.1', true);
      t.after(() => pages.return());
      await pages.next();
    }
    // Each call starts one more page before it stalls, which can take longer than a listing waits for a slot.
    await setImmediate();
    await until('a call has stalled', () => readResources.lists.isOpen);
    const listed: string[] = [];
    for await (const page of list(OTHER, 1)) listed.push(...page.map(({ namespace }) => namespace));
    assert.deepEqual(listed, NAMES.slice(0, 1));
    const { counters } = await readWith(stream, { latest: true }, [], undefined, readResources);
    assert.equal(counters.length, NAMES.length);
  });

test('traces beyond the limit wait for stalled ones, which leave room for another key', async (t) => {
  const { trace } = await node();
  const stalled = Array.from({ length: LIMITS.openTraces }, () => trace('99.1', true));
  const [waiting, cancelling] = [trace('99.1', true), new AbortController()];
  t.after(() => Promise.all([...stalled, waiting].map((pages) => pages.return())));
  for (const pages of stalled) await pages.next();
  const cancelled = trace('99.1', true, SLOW, cancelling.signal).next();
  let hasStarted = false;
  const started = waiting.next().finally(() => {
    hasStarted = true;
  });

  // These are more than the reserve holds at once.
  const others = Array.from({ length: LIMITS.openTraces }, () => Array.fromAsync(trace('3.1', true, OTHER)));
  for (const parts of await Promise.all(others)) assert.equal(parts.flatMap(({ events }) => events).length, 3);
  assert.equal(hasStarted, false);

  cancelling.abort();
  await assert.rejects(cancelled, { code: 'CANCELLED' });
  await stalled[0]?.return();
  assert.equal((await started).done, false);
});

test('waiting traces count as open reads', async () => {
  const { trace, readResources } = await node();
  const stalled = Array.from({ length: LIMITS.openTraces }, () => trace('99.1', true));
  for (const pages of stalled) await pages.next();
  for (let count = stalled.length + 1; count < LIMITS.openReads; count++) readResources.enter(SLOW);
  const waiting = Array.fromAsync(trace('3.1', true));
  await assert.rejects(trace('3.1', true).next(), REFUSED);
  await Promise.all(stalled.map((pages) => pages.return()));
  assert.equal((await waiting).length, 3);
});

test('a stalled listing closes its cursors, and resumes with the same limit and the same events', async (t) => {
  for (const limit of [0, 4500]) {
    const { stream, list, append } = await node();
    const open = stream.namespaces.bind(stream);
    let closed = 0;
    t.mock.method(stream, 'namespaces', async function* (...terms: Parameters<typeof open>) {
      try {
        yield* open(...terms);
      } finally {
        closed++;
      }
    });
    const listed: string[] = [];
    for await (const page of list(SLOW, limit)) {
      await until('the cursors are closed', () => closed > 0);
      await append(['/later']);
      listed.push(...page.map(({ namespace }) => namespace));
    }
    assert.deepEqual(listed, NAMES.slice(0, limit || undefined));
    assert.ok(closed > 1);
  }
});

test('one caller cannot hold all open reads', async () => {
  const { readResources, list } = await node();
  for (let count = 0; count < LIMITS.openReads; count++) readResources.enter(SLOW);
  await assert.rejects(list(SLOW, 1).next(), REFUSED);
  for await (const page of list(OTHER, 1)) assert.equal(page.length, 1);
  readResources.leave(SLOW);
  await list(SLOW, 1).next();
});

/** Forwards calls to a node that reads nothing. */
function forwarder(isLasting: boolean) {
  const relayed = new RelayedCalls({
    addressOf: () => 'leader:3000',
    open: () => ({
      send: () => undefined,
      hasGoneOut: () => true,
      cancel: () => undefined,
      receive: async () => undefined,
    }),
  });
  return (caller: Caller) => relayed.open(actorId(2), caller, { name: 'read', request: {} }, { isLasting });
}

test('one caller cannot hold all forwarded calls', async () => {
  for (const open of [forwarder(true), forwarder(false)]) {
    const calls = Array.from({ length: LIMITS.relayedCalls }, () => open(SLOW));
    assert.throws(() => open(SLOW), { ...REFUSED, leader: 'leader:3000' });
    await open(OTHER).receive(() => undefined);
    await calls[0].receive(() => undefined);
    open(SLOW);
  }
});

test('one caller cannot fill the buffer for forwarded batches', async () => {
  const open = forwarder(true);
  const [stalled, half] = [open(SLOW), LIMITS.relayedBytes / 2];
  await stalled.send({}, LIMITS.relayedBytes);
  assert.throws(() => open(SLOW).send({}, 1), REFUSED);
  await open(OTHER).send({}, LIMITS.relayedBytes / 8);
  assert.throws(() => open(OTHER).send({}, 1), REFUSED);
  await stalled.receive(() => undefined);
  await open(SLOW).send({}, half);
});
