import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, LIMITS } from '../../src/base/index.js';
import { type Streams, unrestricted } from '../../src/service/index.js';
import { Intake } from '../../src/service/intake.js';
import type { NumberedBatch, ProduceAnswer, ProducerStream } from '../../src/service/produce-messages.js';
import { ProduceSession } from '../../src/service/produce-session.js';
import { createMetrics } from '../../src/telemetry/index.js';
import { callsAlone } from '../support/calls.js';
import { batch, TestCluster } from '../support/test-cluster.js';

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
  ask(requestId: number): void;
}

/** A producer of node 2, whose stream the node ends with a failure. */
async function withProducer(
  context: TestContext,
  code: string,
  play: (scene: Scene) => Promise<void>,
  isForming = false,
): Promise<void> {
  const cluster = new TestCluster();
  const metrics = createMetrics();
  context.after(() => metrics.close());
  const stream = new FakeStream();
  const streams: Streams = {
    find: () => {
      if (isForming) throw new FlotillaError('NOT_READY', 'the cluster is forming');
      return cluster.stream(2);
    },
    seek: async () => cluster.stream(2),
    leaderAddress: ({ group: { leader } }) => (leader === undefined ? undefined : `node${leader}:3000`),
    memberAddresses: () => ['node1:3000', 'node2:3000', 'node3:3000'],
  };
  const session = new ProduceSession({
    streams,
    calls: callsAlone(streams),
    intake: new Intake({ limits: { eventDataBytes: LIMITS.eventDataBytes }, metrics }),
    metrics,
    caller: unrestricted('test'),
    call: stream,
  });
  const ended = assert.rejects(session.run(), { code });
  await play({
    cluster,
    stream,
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
    true,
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
