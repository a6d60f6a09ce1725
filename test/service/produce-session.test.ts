import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { actorId, FlotillaError, LIMITS } from '../../src/base/index.js';
import { type Streams, unrestricted } from '../../src/service/index.js';
import { AppendAdmission } from '../../src/service/produce/append-admission.js';
import type { NumberedBatch, ProduceAnswer, ProducerStream } from '../../src/service/produce/produce-messages.js';
import { ProduceSession, type ProduceSessionOptions } from '../../src/service/produce/produce-session.js';
import type { Calls } from '../../src/service/routing/calls.js';
import type { OutboundCall } from '../../src/service/routing/relayed-calls.js';
import { NoLocalReplicaError } from '../../src/service/streams/streams.js';
import { createMetrics } from '../../src/telemetry/index.js';
import { singleNodeCalls } from '../support/fakes/calls.js';
import { mockedTime } from '../support/fakes/mocked-time.js';
import { batch, GROUP, TestCluster } from '../support/fakes/test-cluster.js';

/** A producer's stream in memory: `ask` is what it sends, `answers` what it hears. */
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
  /** What was answered so far: codes, and kinds of answers. */
  readonly told: () => (string | undefined)[];
  /** The addresses of the members. */
  readonly members: string[];
  ask(requestId: number): void;
}

interface Surroundings {
  /** Throws where the stream is not to be had here. */
  readonly find?: () => void;
  readonly calls?: ProduceSessionOptions['calls'];
}

/** A producer of node 2, whose stream the node ends with a failure. */
async function withProducer(
  context: TestContext,
  code: string,
  play: (scene: Scene) => Promise<void>,
  { find, calls }: Surroundings = {},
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
    calls: calls ?? singleNodeCalls(streams),
    intake: new AppendAdmission({ limits: { eventDataBytes: LIMITS.eventDataBytes }, metrics }),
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

test('a producer that no leader served is told when there is one, and to open another stream', (context) =>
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

test('a producer that came before the cluster has formed is to open another stream, too', (context) =>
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

test('a batch for the next leader waits for the last one, and is not taken in behind a refusal', (context) =>
  withProducer(context, 'NOT_LEADER', async ({ cluster, told, ask }) => {
    await cluster.elect(1);
    // The leader takes it in, and loses the link to the others before they have it.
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

test('a leader says again and again that it leads while a batch waits for its commit', (context) =>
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

test('a node does not vouch for a batch that it has forwarded, also not once it leads itself', (context) =>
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

test('a stream that has refused a batch ends when its replica goes, although no leader is known', (context) =>
  withProducer(context, 'NO_LEADER', async ({ cluster, ask }) => {
    ask(1);
    await cluster.settle();
    cluster.node(2).streams.remove(GROUP);
  }));

test('a stream that has refused a batch ends although a member has joined since it named the leader', (context) =>
  withProducer(context, 'TOO_MANY_REQUESTS', async ({ cluster, stream, members, ask }) => {
    await cluster.elect(1);
    ask(1);
    await cluster.settle();
    members.push('node4:3000');
    stream.ask({ requestId: '2', batch: new FlotillaError('TOO_MANY_REQUESTS', 'slow down') });
  }));

test('a batch is not taken in here behind one that was passed on and refused', (context) => {
  const other = { isAsked: true, say: (_: unknown): unknown => undefined, end: (): void => undefined };
  const open = (): OutboundCall => ({
    send: () => undefined,
    hasGoneOut: () => true,
    cancel: () => undefined,
    receive: (onAnswer) => new Promise((end) => Object.assign(other, { say: onAnswer, end })),
  });
  const calls = { relayed: { open }, elsewhere: { leaderOf: async () => actorId(1) } } as unknown as Calls;
  const find = (): void => {
    if (other.isAsked) throw new NoLocalReplicaError({ name: 'default', group: GROUP, incarnation: '' }, []);
  };
  const play = async ({ cluster, told, ask }: Scene): Promise<void> => {
    await cluster.elect(2);
    ask(1);
    await cluster.settle();
    // This node has got a replica.
    other.isAsked = false;
    ask(2);
    await cluster.settle();
    other.say({ kind: 'failure', requestId: '1', failure: { code: 'NOT_LEADER', message: 'it has handed over' } });
    await cluster.advance(100);
    other.end();
    assert.deepEqual(told(), ['leader', 'NOT_LEADER', 'NOT_LEADER']);
  };
  return withProducer(context, 'NOT_LEADER', play, { find, calls });
});
