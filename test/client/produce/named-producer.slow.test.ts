/**
 * Tests how a named producer handles responses. It must never report a batch as not appended if it may have been, and
 * never use a sequence number twice.
 */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { context as activeContext, propagation, trace } from '@opentelemetry/api';
import { NodeTracerProvider } from '@opentelemetry/sdk-trace-node';
import { type ErrorCode, FlotillaError } from '../../../src/base/index.ts';
import { FlotillaClient, type Producer } from '../../../src/client/index.ts';
import { failureToProto, proto } from '../../../src/codecs/index.ts';
import { sessionHandlers } from '../../../src/grpc/session/server-session.ts';
import type { Handlers } from '../../../src/grpc-transport/index.ts';
import { listMembers, startFixture } from '../../grpc-transport/rpc-fixture.ts';

const INCARNATION = '7'.repeat(32);
const RETRYABLE_CODES: ReadonlySet<string> = new Set(['OUTCOME_UNKNOWN', 'NO_LEADER', 'TOO_MANY_REQUESTS']);

interface Fixture {
  readonly client: FlotillaClient;
  readonly producer: Producer;
  /** The batches received, in order, as `sequence:count`. */
  readonly came: string[];
  /** The checksums of the batches received. */
  readonly checksums: (number | undefined)[];
  /** Scripted responses for the next batches. Later batches are acknowledged. */
  readonly answers: (ErrorCode | Promise<void>)[];
}

async function startProducer(context: TestContext, timeoutMs = 2000): Promise<Fixture> {
  const came: string[] = [];
  const checksums: Fixture['checksums'] = [];
  const answers: (ErrorCode | Promise<void>)[] = [];
  const answer = async ({ producer, packed }: proto.ProduceRequest): Promise<proto.ProduceResponse['outcome']> => {
    assert.deepEqual([producer?.producerId, producer?.epoch, producer?.incarnation], [12, 3, INCARNATION]);
    came.push(`${producer?.sequence}:${packed?.count}`);
    checksums.push(packed?.checksum);
    const told = answers.shift();
    if (typeof told === 'string')
      return { $case: 'failure', value: failureToProto(new FlotillaError(told, `the node returned ${told}`)) };
    await told;
    const firstId = `${1000 + (producer?.sequence ?? 0)}.1`;
    const entry = { term: 1, logIndex: 2, replicas: 0, isDuplicate: false, timestampMs: 0, incarnation: INCARNATION };
    return { $case: 'receipt', value: { firstId, lastId: '', count: packed?.count ?? 0, deadLetters: [], ...entry } };
  };
  // Like a real node, rejects every batch that follows a retryable failure.
  const produce: Handlers<typeof proto.EventServiceDefinition>['produce'] = async (stream, call) => {
    call.sendHeaders();
    let refusal: proto.ProduceResponse['outcome'];
    await stream.receive(async (request) => {
      const outcome = refusal ?? (await answer(request));
      if (outcome?.$case === 'failure' && RETRYABLE_CODES.has(outcome.value.code))
        refusal = { $case: 'failure', value: { ...outcome.value, code: 'NOT_LEADER' } };
      await stream.send({ requestId: request.requestId, outcome });
    });
  };
  const openProducer = async (): Promise<proto.OpenProducerResponse> => {
    return { producerId: 12, epoch: 3, lastSequence: 4, incarnation: INCARNATION };
  };
  const { server, address } = await startFixture(context, { openProducer });
  server.add(proto.SessionServiceDefinition, sessionHandlers({ listMembers, produce }));
  const client = new FlotillaClient({ hosts: address, timeoutMs });
  context.after(() => client.close());
  return { client, producer: await client.openProducer('n'), came, checksums, answers };
}

const events = (count: number): { namespace: string }[] => Array.from({ length: count }, () => ({ namespace: '/n' }));

test('resumes after its last sequence number and retries each batch until it is acknowledged', async (context) => {
  const { producer, came, answers } = await startProducer(context);
  assert.equal(producer.lastSequence, 4);
  answers.push('OUTCOME_UNKNOWN', 'NO_LEADER', 'TOO_MANY_REQUESTS');
  const [one, two] = await Promise.all([producer.append(events(1)), producer.append(events(2))]);
  assert.deepEqual([one?.eventId.counter, two?.eventId.counter, producer.lastSequence], [1005, 1006, 6]);
  assert.deepEqual(came, ['5:1', '5:1', '5:1', '5:1', '6:2']);
});

test('a rejected retry of an in-doubt batch reports OUTCOME_UNKNOWN, as does a repeated append', async (context) => {
  const { producer, came, answers } = await startProducer(context);
  answers.push('OUTCOME_UNKNOWN', 'PRODUCER_FENCED', 'PRODUCER_FENCED', 'PRODUCER_FENCED');
  await assert.rejects(producer.append(events(1)), { code: 'OUTCOME_UNKNOWN', message: /batch 5.*PRODUCER_FENCED/ });
  await assert.rejects(producer.append(events(1)), { code: 'OUTCOME_UNKNOWN' });
  await assert.rejects(producer.append(events(2)), { code: 'PRODUCER_FENCED' }, 'other events were never sent before');
  assert.deepEqual(came, ['5:1', '5:1', '5:1', '5:2']);
});

test('batches queued behind an in-doubt batch also fail with OUTCOME_UNKNOWN and can be repeated', async (context) => {
  const { producer, came, answers } = await startProducer(context);
  answers.push('OUTCOME_UNKNOWN', 'PRODUCER_EXPIRED');
  const [one, two] = await Promise.allSettled([producer.append(events(1)), producer.append(events(2))]);
  assert.equal(one.status === 'rejected' && one.reason.code, 'OUTCOME_UNKNOWN');
  assert.equal(two.status === 'rejected' && two.reason.code, 'OUTCOME_UNKNOWN');
  assert.equal(producer.lastSequence, 4);
  await Promise.all([producer.append(events(1)), producer.append(events(2)), producer.append(events(3))]);
  assert.equal(producer.lastSequence, 7);
  assert.deepEqual(came, ['5:1', '5:1', '6:2', '5:1', '6:2', '7:3']);
});

test('with tracing, calls that are repeated after an unknown outcome send the same bytes', async (context) => {
  new NodeTracerProvider().register();
  context.after(() => {
    for (const api of [trace, activeContext, propagation]) api.disable();
  });
  const { producer, came, checksums, answers } = await startProducer(context);
  const append = (): Promise<unknown> => producer.append(events(1));
  answers.push('OUTCOME_UNKNOWN', 'PRODUCER_EXPIRED');
  await Promise.all([append(), append()].map((call) => assert.rejects(call, { code: 'OUTCOME_UNKNOWN' })));
  await Promise.all([append(), append()]);
  await append();
  assert.deepEqual(came, ['5:1', '5:1', '6:1', '5:1', '6:1', '7:1']);
  const [five, six, seven] = new Set(checksums);
  assert.deepEqual(checksums, [five, five, six, five, six, seven]);
});

test('delivers many concurrent appends in sequence order', async (context) => {
  const { producer, came, answers } = await startProducer(context);
  let release: () => void = () => undefined;
  answers.push(
    new Promise((resolve) => {
      release = resolve;
    }),
  );
  const calls = Array.from({ length: 40 }, () => producer.append(events(1)));
  release();
  await Promise.all(calls);
  assert.deepEqual(
    came,
    Array.from({ length: 40 }, (_, at) => `${5 + at}:1`),
  );
});

test('a new batch reuses the sequence number of an in-doubt batch only if that was not appended', async (context) => {
  const { producer, came, answers } = await startProducer(context);
  answers.push('OUTCOME_UNKNOWN', 'PRODUCER_EXPIRED', 'SEQUENCE_REUSED');
  await assert.rejects(producer.append(events(1)), { code: 'OUTCOME_UNKNOWN' });
  await assert.rejects(producer.append(events(2)), { code: 'SEQUENCE_REUSED' });
  assert.equal(producer.lastSequence, 5);
  await producer.append(events(2));
  answers.push('OUTCOME_UNKNOWN', 'PRODUCER_EXPIRED');
  await assert.rejects(producer.append(events(3)), { code: 'OUTCOME_UNKNOWN' });
  await producer.append(events(4));
  assert.deepEqual(came, ['5:1', '5:1', '5:2', '6:2', '7:3', '7:3', '7:4']);
});

test('reports the rejection of a batch that was never in doubt, and reuses its sequence number', async (context) => {
  const { producer, came, answers } = await startProducer(context);
  answers.push('MESSAGE_TOO_LARGE');
  await assert.rejects(producer.append(events(1)), { code: 'MESSAGE_TOO_LARGE' });
  await producer.append(events(2));
  assert.deepEqual(came, ['5:1', '5:2']);
});

test('a timeout reports the last rejection, or OUTCOME_UNKNOWN if an attempt may have succeeded', async (context) => {
  const { producer, answers } = await startProducer(context, 1000);
  answers.push(...Array.from({ length: 50 }, () => 'NO_LEADER' as const));
  await assert.rejects(producer.append(events(1)), { code: 'NO_LEADER' });
  answers.splice(0, 50, 'OUTCOME_UNKNOWN', ...Array.from({ length: 50 }, () => 'NO_LEADER' as const));
  await assert.rejects(producer.append(events(1)), { code: 'OUTCOME_UNKNOWN' });
});

test('append copies its events when called, and rejects an empty or invalid batch', async (context) => {
  const { producer, came } = await startProducer(context);
  const batch = events(1);
  const [first, second] = [producer.append(batch), producer.append(batch)];
  batch.push(...events(5));
  await Promise.all([first, second]);
  assert.deepEqual(came, ['5:1', '6:1']);
  await assert.rejects(producer.append([]), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(producer.append([{ namespace: ' ' }]), { code: 'INVALID_ARGUMENT', message: /namespace/ });
});

test('closing the client waits for pending appends and closes its open producers', async (context) => {
  const { client, producer, came, answers } = await startProducer(context);
  answers.push('NO_LEADER');
  const calls = [producer.append(events(1)), producer.append(events(2))];
  await client.close();
  await Promise.all(calls);
  assert.deepEqual(came, ['5:1', '5:1', '6:2']);
  await assert.rejects(producer.append(events(1)), { code: 'CANCELLED' });
  await assert.rejects(client.openProducer('m'), { code: 'CANCELLED' });
});

test('if a batch is rejected, the next batch is resent with the freed sequence number', async (context) => {
  const { producer, came, answers } = await startProducer(context);
  answers.push('MESSAGE_TOO_LARGE', 'TOO_MANY_REQUESTS');
  const [refused, second] = [producer.append(events(1)), producer.append(events(2))];
  await assert.rejects(refused, { code: 'MESSAGE_TOO_LARGE' });
  await Promise.all([second, producer.append(events(3)), producer.append(events(4))]);
  assert.deepEqual(came, ['5:1', '6:2', '5:2', '6:3', '7:4']);
});

test('openProducer fails with OUTCOME_UNKNOWN if a response was lost and the retry is rejected', async (context) => {
  let attempts = 0;
  const openProducer = (): Promise<never> =>
    Promise.reject(
      new FlotillaError(attempts++ === 0 ? 'OUTCOME_UNKNOWN' : 'PERMISSION_DENIED', 'rejected by the test'),
    );
  const client = new FlotillaClient({ hosts: (await startFixture(context, { openProducer })).address });
  context.after(() => client.close());
  await assert.rejects(client.openProducer('n'), { code: 'OUTCOME_UNKNOWN' });
  assert.equal(attempts, 2);
});

test('a closed client rejects conditional appends', async (context) => {
  const { client } = await startProducer(context);
  await client.close();
  await assert.rejects(client.append(events(1), { expectNone: '/n' }), { code: 'CANCELLED' });
});
