import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { actorId, FlotillaError, LIMITS } from '../../src/base/index.ts';
import type { Dispatcher } from '../../src/service/context/dispatcher.ts';
import type { OutboundCall } from '../../src/service/context/relayed-calls.ts';
import { NoLocalReplicaError } from '../../src/service/context/streams.ts';
import { type Streams, unrestricted } from '../../src/service/index.ts';
import { AppendAdmission } from '../../src/service/produce/append-admission.ts';
import type { NumberedBatch, ProduceAnswer, ProducerStream } from '../../src/service/produce/produce-messages.ts';
import { ProduceSession, type ProduceSessionOptions } from '../../src/service/produce/produce-session.ts';
import { createMetrics } from '../../src/telemetry/index.ts';
import { singleNodeDispatcher } from '../support/fakes/calls.ts';
import { mockedTime } from '../support/fakes/mocked-time.ts';
import { batch, GROUP, TestCluster } from '../support/fakes/test-cluster.ts';

/** An in-memory producer call. `ask` sends a batch, and `answers` collects the responses. */
class FakeStream implements ProducerStream {
  readonly answers: ProduceAnswer[] = [];
  ask: (batch: NumberedBatch) => unknown = () => undefined;
  end: () => void = () => undefined;

  answer(answer: ProduceAnswer): undefined {
    this.answers.push(answer);
  }

  receive(onBatch: (batch: NumberedBatch) => Promise<void> | undefined): Promise<void> {
    this.ask = onBatch;
    return new Promise((resolve) => {
      this.end = resolve;
    });
  }
}

interface Scene {
  readonly cluster: TestCluster;
  readonly stream: FakeStream;
  /** Returns the responses so far: the error code of a failure, and otherwise the response kind. */
  readonly told: () => (string | undefined)[];
  /** The addresses of the cluster members. */
  readonly members: string[];
  ask(requestId: number): void;
}

interface Surroundings {
  /** Runs on each stream lookup. Throws to make the stream unavailable on this node. */
  readonly find?: () => void;
  readonly dispatcher?: ProduceSessionOptions['dispatcher'];
}

/** Runs `play` with a producer connected to node 2, and expects the session to end with error `code`. */
async function withProducer(
  context: TestContext,
  code: string,
  play: (scene: Scene) => Promise<void>,
  { find, dispatcher }: Surroundings = {},
): Promise<void> {
  const cluster = new TestCluster();
  const metrics = createMetrics();
  context.after(() => metrics.close());
  const stream = new FakeStream();
  const members = ['node1:3000', 'node2:3000', 'node3:3000'];
  const streams: Streams = {
    find: () => {
      find?.();
      return cluster.stream(2);
    },
    seek: async () => cluster.stream(2),
    leaderAddress: ({ group: { leader } }) => (leader === undefined ? undefined : `node${leader}:3000`),
    memberAddresses: () => [...members],
  };
  const session = new ProduceSession({
    streams,
    dispatcher: dispatcher ?? singleNodeDispatcher(streams),
    admission: new AppendAdmission({ limits: { eventDataBytes: LIMITS.eventDataBytes }, metrics }),
    metrics,
    caller: unrestricted('test'),
    call: stream,
  });
  const ended = assert.rejects(session.run(), { code });
  await play({
    cluster,
    stream,
    members,
    told: () => stream.answers.map((answer) => (answer.kind === 'failure' ? answer.failure.code : answer.kind)),
    ask: (requestId) =>
      void stream.ask({
        requestId: String(requestId),
        batch: { stream: '', content: { kind: 'packed', packed: batch() } },
      }),
  });
  await ended;
}

test('after NO_LEADER, a producer is notified of the new leader and its session ends', (context) =>
  withProducer(context, 'NO_LEADER', async ({ cluster, stream, told, ask }) => {
    ask(1);
    await cluster.settle();
    assert.deepEqual(told(), ['NO_LEADER']);
    await cluster.elect(1);
    assert.deepEqual(stream.answers.slice(1), [
      {
        kind: 'leader',
        actor: 1,
        address: 'node1:3000',
        members: ['node1:3000', 'node2:3000', 'node3:3000'],
        isThisNode: false,
      },
    ]);
  }));

test('ends the session of a producer that connected before the cluster formed', (context) =>
  withProducer(
    context,
    'NOT_READY',
    async ({ cluster, told, ask }) => {
      ask(1);
      ask(2);
      await cluster.settle();
      assert.deepEqual(told(), ['NOT_READY', 'NOT_READY']);
    },
    {
      find: () => {
        throw new FlotillaError('NOT_READY', 'the cluster is forming');
      },
    },
  ));

test('a batch for a new leader waits for the previous batch, and fails if that one fails', (context) =>
  withProducer(context, 'NOT_LEADER', async ({ cluster, told, ask }) => {
    await cluster.elect(1);
    // The leader accepts the batch and is partitioned before it can replicate it.
    ask(1);
    cluster.loses = ({ from, to }) => from === 1 || to === 1;
    await cluster.settle();
    await cluster.elect(3);
    ask(2);
    await cluster.settle();
    assert.deepEqual(told(), ['leader', 'leader']);
    cluster.loses = () => false;
    cluster.heal();
    await cluster.advance(200);
    assert.deepEqual(told(), ['leader', 'leader', 'NOT_LEADER', 'NOT_LEADER']);
    assert.deepEqual(await cluster.eventsOf(3), []);
  }));

const THE_END: NumberedBatch = { requestId: '9', batch: new FlotillaError('NO_LEADER', 'the test is over') };

test('the leader repeats its leader notice while a batch waits to commit', (context) =>
  withProducer(context, 'NO_LEADER', async ({ cluster, stream, told, ask }) => {
    const pass = mockedTime(context);
    await cluster.elect(2);
    cluster.holds = ({ from }) => from === 2;
    ask(1);
    await cluster.settle();
    await pass(LIMITS.busyNoticeMs - 1);
    assert.deepEqual(told(), ['leader']);
    await pass(1);
    await pass(LIMITS.busyNoticeMs);
    assert.deepEqual(told(), ['leader', 'leader', 'leader']);
    cluster.deliver();
    await cluster.settle();
    await pass(LIMITS.busyNoticeMs);
    assert.deepEqual(told().slice(3), ['receipt']);
    stream.ask(THE_END);
  }));

test('a node sends no busy notice for a forwarded batch, even after it becomes leader', (context) =>
  withProducer(context, 'NOT_LEADER', async ({ cluster, told, ask }) => {
    const pass = mockedTime(context);
    await cluster.elect(1);
    ask(1);
    cluster.loses = ({ from, to }) => from === 1 || to === 1;
    await cluster.settle();
    await pass(LIMITS.busyNoticeMs);
    assert.deepEqual(told(), ['leader']);
    await cluster.elect(2);
    await pass(LIMITS.busyNoticeMs);
    assert.deepEqual(told(), ['leader', 'leader']);
    cluster.loses = () => false;
    cluster.heal();
    await cluster.advance(200);
  }));

test('a session that rejected a batch ends when its replica is removed, with no leader known', (context) =>
  withProducer(context, 'NO_LEADER', async ({ cluster, ask }) => {
    ask(1);
    await cluster.settle();
    cluster.node(2).streams.remove(GROUP);
  }));

test('a session that rejected a batch ends even if a member has joined since the last leader notice', (context) =>
  withProducer(context, 'TOO_MANY_REQUESTS', async ({ cluster, stream, members, ask }) => {
    await cluster.elect(1);
    ask(1);
    await cluster.settle();
    members.push('node4:3000');
    stream.ask({ requestId: '2', batch: new FlotillaError('TOO_MANY_REQUESTS', 'slow down') });
  }));

test('a batch is not accepted locally after an earlier relayed batch was rejected', (context) => {
  const other = { isAsked: true, say: (_: unknown): unknown => undefined, end: (): void => undefined };
  const open = (): OutboundCall => ({
    send: () => undefined,
    hasGoneOut: () => true,
    cancel: () => undefined,
    receive: (onAnswer) => new Promise((end) => Object.assign(other, { say: onAnswer, end })),
  });
  const dispatcher = { relayed: { open }, locator: { leaderOf: async () => actorId(1) } } as unknown as Dispatcher;
  const find = (): void => {
    if (other.isAsked) throw new NoLocalReplicaError({ name: 'default', group: GROUP, incarnation: '' }, []);
  };
  const play = async ({ cluster, told, ask }: Scene): Promise<void> => {
    await cluster.elect(2);
    ask(1);
    await cluster.settle();
    // This node now has a replica.
    other.isAsked = false;
    ask(2);
    await cluster.settle();
    other.say({
      kind: 'failure',
      requestId: '1',
      failure: { code: 'NOT_LEADER', message: 'leadership was transferred' },
    });
    await cluster.advance(100);
    other.end();
    assert.deepEqual(told(), ['leader', 'NOT_LEADER', 'NOT_LEADER']);
  };
  return withProducer(context, 'NOT_LEADER', play, { find, dispatcher });
});
