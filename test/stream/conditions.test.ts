/** Append conditions: of several conflicting appends, exactly one commits, whichever node receives them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, logIndex } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { type ConditionTerms, compileConditions, type EventId } from '../../src/event/index.ts';
import type { BatchOptions } from '../../src/stream/index.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

type AppendState = PromiseState<{ firstCounter: number }>;

const body = (namespace: string, type?: string) => packBody([{ namespace, type, data: new Uint8Array(0) }]);
const only = (...terms: ConditionTerms[]): BatchOptions => ({ conditions: compileConditions(terms) });
const none = (...globs: string[]): BatchOptions => only({ globs });
const outcomeOf = ({ value, code }: AppendState): string => String(value?.firstCounter ?? code ?? 'pending');
const idOf = (place: number, actor = 1): EventId => ({ counter: counter(place), actor: actorId(actor) });

async function elected(): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  return cluster;
}

async function submitted(cluster: TestCluster, at: number, namespace: string, terms?: BatchOptions): Promise<string> {
  const fate = trackPromise(cluster.stream(at).submit(body(namespace), terms));
  await cluster.propagateCommit();
  return outcomeOf(fate);
}

test('commits exactly one of several conflicting appends sent to different nodes', async () => {
  const cluster = await elected();
  const fates = [1, 2, 3, 1, 2, 3].map((at) =>
    trackPromise(cluster.stream(at).submit(body('/user/ann'), none('/user/ann'))),
  );
  await cluster.propagateCommit();
  const told = fates.map(outcomeOf).sort();
  assert.deepEqual(told, ['1', ...Array.from({ length: 5 }, () => 'CONDITION_FAILED')]);
  assert.equal((await cluster.eventsOf(2)).length, 1);
  const late = assert.rejects(cluster.stream(3).submit(body('/user/ann'), none('/user/*')), {
    message: /^event 0{19}10000\d in \/user\/ann violates a condition/,
  });
  await cluster.settle();
  await late;
  assert.equal(await submitted(cluster, 2, '/user/bob', none('/user/bob', '/user/b*')), '2');
});

test('a condition can be limited to later events or to types, and all conditions must hold', async () => {
  const cluster = await elected();
  const made = trackPromise(cluster.stream(1).submit(body('/course/1', 'made')));
  await cluster.propagateCommit();
  assert.equal(outcomeOf(made), '1');
  assert.equal(await submitted(cluster, 1, '/a', only({ globs: ['/course/*'], types: ['sold'] })), '2');
  assert.equal(await submitted(cluster, 1, '/a', only({ globs: ['/course/*'], types: ['sold', 'made'] })), failed);
  assert.equal(await submitted(cluster, 2, '/a', only({ globs: ['/course/**'], after: idOf(1) })), '3');
  assert.equal(await submitted(cluster, 2, '/a', only({ globs: ['/a'], after: idOf(2) })), failed);
  assert.equal(await submitted(cluster, 2, '/a', only({ globs: ['/b'] }, { globs: ['/a'], after: idOf(3, 2) })), '4');
  assert.equal(await submitted(cluster, 2, '/a', only({ globs: ['/b'] }, { globs: ['/a'] })), failed);
  assert.equal(await submitted(cluster, 2, '/a', only({ globs: ['/**/*'], exclude: ['/a', '/course/1'] })), '5');
  assert.equal(await submitted(cluster, 1, '/a', only({ globs: ['/a'], after: idOf(77) })), 'POSITION_MISMATCH');
});
const failed = 'CONDITION_FAILED';

test('does not fail a condition because of an uncommitted event', async () => {
  const cluster = await elected();
  // The first append only reaches the isolated leader's log.
  cluster.cut(1);
  const first = trackPromise(cluster.stream(1).submit(body('/once'), none('/once')));
  const second = trackPromise(cluster.stream(1).submit(body('/once'), none('/once')));
  await cluster.settle();
  assert.deepEqual([first, second].map(outcomeOf), ['pending', 'pending']);
  await cluster.elect(2);
  assert.equal(await submitted(cluster, 2, '/once', none('/once')), '1');
  cluster.heal();
  await cluster.advance(5000);
  assert.deepEqual([first, second].map(outcomeOf), ['NOT_LEADER', 'NOT_LEADER']);
  assert.equal(await submitted(cluster, 1, '/once', none('/once')), failed);
});

test('a retried batch keeps its ids even though its own event now violates its condition', async () => {
  const cluster = await elected();
  const stamp = { producer: 5, epoch: 1, sequence: 1, bornAfter: logIndex(0) };
  for (const at of [2, 1, 3]) assert.equal(await submitted(cluster, at, '/once', { ...none('/once'), stamp }), '1');
  const next = { ...stamp, sequence: 2 };
  assert.equal(await submitted(cluster, 2, '/once', { ...none('/once'), stamp: next }), failed);
  // The rejected batch did not use up its sequence number.
  assert.equal(await submitted(cluster, 2, '/twice', { ...none('/twice'), stamp: next }), '2');
});

test('conditions ignore removed events, and fail with POSITION_REMOVED if `after` is a removed event', async () => {
  const cluster = new TestCluster();
  await cluster.elect(1);
  for (const namespace of ['/old', '/b', '/c', '/d']) await submitted(cluster, 1, namespace);
  const changed = cluster.stream(1).changeSettings({ maxEvents: 2 });
  await cluster.advance(5000);
  await changed;
  assert.equal(await submitted(cluster, 1, '/x', none('/c')), failed);
  assert.equal(await submitted(cluster, 1, '/old', none('/old')), '5');
  assert.equal(await submitted(cluster, 1, '/x', only({ globs: ['/e'], after: idOf(1) })), 'POSITION_REMOVED');
});

test('checks a condition on recent events without the index, and names the newest conflict', async (context) => {
  const cluster = await elected();
  const cart = (after: number, actor = 1) => only({ globs: [], subtrees: ['/cart/1'], after: idOf(after, actor) });
  assert.equal(await submitted(cluster, 1, '/cart/1/a', none('/cart/1/a')), '1');
  const { mock } = context.mock.method(cluster.stream(1).index, 'query');
  assert.equal(await submitted(cluster, 1, '/cart/10/a'), '2');
  assert.equal(await submitted(cluster, 1, '/cart/1/b', cart(1)), '3');
  assert.equal(await submitted(cluster, 1, '/cart/1', cart(3)), '4');
  const late = assert.rejects(cluster.stream(1).submit(body('/x'), cart(1)), {
    message: /400001 in \/cart\/1 violates/,
  });
  await cluster.settle();
  await late;
  assert.equal(mock.callCount(), 0);
  assert.equal(await submitted(cluster, 1, '/x', cart(4, 2)), 'POSITION_MISMATCH');
});

test('finds a recent conflict in the same record as `after`, or from before the leader tracked events', async () => {
  const cluster = await elected();
  await submitted(cluster, 1, '/first');
  await submitted(cluster, 1, '/untracked');
  assert.equal(await submitted(cluster, 1, '/x', none('/x')), '3');
  assert.equal(await submitted(cluster, 1, '/x', only({ globs: ['/untracked'], after: idOf(1) })), failed);
  const together = ['/a', '/b'].map((namespace) => cluster.stream(1).submit(body(namespace)));
  await cluster.propagateCommit();
  assert.equal(new Set((await Promise.all(together)).map(({ index }) => index)).size, 1);
  assert.equal(await submitted(cluster, 1, '/x', only({ globs: ['/b'], after: idOf(4) })), failed);
  assert.equal(await submitted(cluster, 1, '/x', only({ globs: ['/a'], after: idOf(4) })), '6');
});

test('a recent committed conflict fails a condition even if an uncommitted one follows it', async () => {
  const cluster = await elected();
  await submitted(cluster, 1, '/a', none('/a'));
  await submitted(cluster, 1, '/a');
  cluster.cut(1);
  trackPromise(cluster.stream(1).submit(body('/a')));
  const late = trackPromise(cluster.stream(1).submit(body('/a'), only({ globs: ['/a'], after: idOf(1) })));
  await cluster.settle();
  assert.equal(outcomeOf(late), failed);
});

test('checks new names without updating the index, and finds conflicts in it and after it', async (context) => {
  const cluster = await elected();
  const cart = (name: string) => only({ globs: [], subtrees: [`/cart/${name}`] });
  await submitted(cluster, 1, '/cart/10/added');
  assert.equal(await submitted(cluster, 1, '/ann', none('/ann')), '2');
  const { mock } = context.mock.method(cluster.stream(1).index, 'query');
  assert.equal(await submitted(cluster, 1, '/bob', none('/bob')), '3');
  assert.equal(await submitted(cluster, 1, '/cart/1/added', cart('1')), '4');
  assert.equal(await submitted(cluster, 1, '/x', none('/bob')), failed);
  assert.equal(await submitted(cluster, 1, '/x', cart('1')), failed);
  assert.equal(mock.callCount(), 0);
  assert.equal(await submitted(cluster, 1, '/x', cart('10')), failed);
  assert.equal(await submitted(cluster, 1, '/x', none('/new', '/bob')), failed);
});
