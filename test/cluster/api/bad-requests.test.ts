/**
 * Tests invalid gRPC requests. Each must get its status, its error code and the field name, without a stack trace, and
 * must change nothing.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { present } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { RawCaller, type RawOutcome } from '../../support/clients/raw-call.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { append, newEvent } from '../../support/processes/cluster-node.ts';
import { type BadRequest, badRequests, encode } from './bad-requests.ts';

test(
  'bad requests get a status, a code and the field name, append nothing and log no errors',
  withReadyCluster({}, async (cluster, context) => {
    const client = cluster.node(1).connect();
    await append(client, [newEvent({ namespace: '/good', data: Buffer.from('the only event') })]);
    client.close();
    const before = await cluster.equalDumps();
    const ends = await logEnds(cluster);

    const callers = cluster.nodes.map((node) => new RawCaller(node));
    for (const caller of callers) context.after(() => caller.close());
    for (const request of badRequests()) {
      await context.test(request.name, () => assertRejected(callers, request));
    }
    await context.test('a bad batch on a produce stream fails without affecting the batches around it', () =>
      assertBatchesFailIndependently(cluster),
    );

    const after = await cluster.equalDumps();
    assert.deepEqual(after.slice(0, 1), before);
    assert.deepEqual(
      after.slice(1).map(({ data }) => data),
      ['first', 'last'],
    );
    for (const [position, { index, term }] of (await logEnds(cluster)).entries()) {
      const begun = present(ends[position], 'each node was queried before');
      const entries = index - begun.index;
      // Each new leader appends one entry at the start of its term.
      const most = 2 + term - begun.term;
      assert.ok(entries >= 1 && entries <= most, `two batches, which may share an entry, and nothing else: ${entries}`);
    }
    for (const node of cluster.nodes) {
      assert.ok(node.running);
      assert.doesNotMatch(
        readFileSync(node.logPath, 'utf8'),
        /"level":"(error|fatal)"/,
        'a bad request must not be logged as a node error',
      );
    }
  }),
);

async function assertRejected(callers: readonly RawCaller[], request: BadRequest): Promise<void> {
  const {
    method = 'EventService/Append',
    bytes,
    status = 'INVALID_ARGUMENT',
    code = 'INVALID_ARGUMENT',
    says,
  } = request;
  for (const caller of callers) {
    const outcome = await caller.call(method, bytes);
    assert.equal(outcome.status, status, outcome.message);
    assert.equal(outcome.code, code === '' ? undefined : code, outcome.message);
    assert.match(outcome.message, says);
    assertCleanMessage(outcome);
  }
}

function assertCleanMessage({ message }: RawOutcome): void {
  assert.doesNotMatch(message, /\n|\bat \w+.*\(|node:internal|\.js:\d/, 'no stack trace');
  assert.ok(message.length < 600, `${message.length} characters`);
}

async function assertBatchesFailIndependently(cluster: Cluster): Promise<void> {
  const caller = new RawCaller(cluster.node(2));
  const request = (requestId: number, namespace: string, data: string): Uint8Array =>
    encode(proto.ProduceRequest, {
      requestId: String(requestId),
      stream: '',
      events: [newEvent({ namespace, data: Buffer.from(data) })],
      conditions: [],
      packed: undefined,
      producer: undefined,
      idempotencyKey: '',
      contentDigest: undefined,
      job: undefined,
    });
  try {
    const outcome = await caller.call(
      'EventService/Produce',
      request(1, '/good', 'first'),
      request(2, '', 'bad'),
      request(3, '/good', 'last'),
    );
    assert.equal(outcome.status, 'OK', outcome.message);
    assert.ok(outcome.responses >= 3, `${outcome.responses} responses`);
  } finally {
    caller.close();
  }
}

async function logEnds(cluster: Cluster): Promise<{ index: number; term: number }[]> {
  return await Promise.all(
    cluster.nodes.map(async (node) => {
      const status = await node.status();
      return { index: Number(status?.lastIndex), term: Number(status?.term) };
    }),
  );
}
