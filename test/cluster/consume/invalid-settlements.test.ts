/** Sends invalid consumer messages over plain gRPC. They must not hide the outcome of earlier settlements. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { RpcClient } from '../../../src/grpc-transport/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, newEvent } from '../../support/processes/cluster-node.ts';

type Answers = readonly proto.Answer['outcome'][];

const DONE = { $case: 'done', value: true } as const;
const PARKED = { $case: 'park', value: 'broken' } as const;
const LARGEST = String(2n ** 64n - 1n);

/**
 * Joins the group and sends the messages that `say` builds for the first delivery. Returns the outcome of each request
 * and the error that ended the gRPC stream.
 */
async function joinAndSettle(
  node: ClusterNode,
  group: string,
  say: (
    settlement: (requestId: string, answers: Answers, stream?: string) => proto.ConsumeRequest,
  ) => proto.ConsumeRequest[],
): Promise<readonly string[]> {
  const client = new RpcClient(proto.GroupServiceDefinition, node.address);
  const call = client.duplex('consume');
  const heard: string[] = [];
  void call.send({
    request: {
      $case: 'join',
      value: {
        stream: '',
        group,
        leaderOnly: false,
        packed: false,
        tracksLeases: false,
        incarnation: '',
        followsChanges: false,
        consumerName: '',
      },
    },
    credit: 1,
  });
  try {
    await call.receive(({ response }) => {
      if (response?.$case === 'settled') {
        const { requestId, outcome } = response.value;
        heard.push(`${requestId} ${outcome?.$case === 'failure' ? outcome.value.message : 'settled'}`);
      }
      if (response?.$case !== 'deliveries') return undefined;
      const [{ deliveryId = 0 } = {}] = response.value.deliveries;
      const messages = say((requestId, outcomes, stream) => ({
        request: {
          $case: 'settlement',
          value: {
            requestId,
            cancelCredit: false,
            wantsClaims: false,
            answers: outcomes.map((outcome) => ({ deliveryId, more: 0, outcome })),
            append: stream === undefined ? undefined : appendTo(stream),
          },
        },
        credit: 0,
      }));
      for (const message of messages) void call.send(message);
      return undefined;
    });
  } catch (error) {
    assert.ok(error instanceof FlotillaError);
    heard.push(error.message);
  } finally {
    client.close();
  }
  return heard;
}

function appendTo(stream: string): proto.AppendRequest {
  return {
    stream,
    events: [newEvent({ namespace: '/answer' })],
    packed: undefined,
    producer: undefined,
    idempotencyKey: '',
    contentDigest: undefined,
    job: undefined,
    conditions: [],
  };
}

test(
  'a consumer gets the outcome of every settlement despite invalid messages, on any node',
  withEmbeddedCluster({}, async (cluster) => {
    const client = cluster.client();
    await client.produce({ namespace: '/order' });
    const wrong: proto.ConsumeRequest = { request: undefined, credit: 5000 };
    for (const node of cluster.nodes) {
      const group = `at-${node.actor}`;
      await client.group(group).create();
      const heard = await joinAndSettle(node, group, (settlement) => [
        settlement('1', [DONE, PARKED]),
        settlement('2', [DONE], 'another'),
        settlement(LARGEST, [DONE]),
        wrong,
      ]);
      assert.equal(heard.at(-1), 'credit: 5000 is more than 1000');
      // Responses arrive in completion order, so sort them.
      const [twice = '', done, elsewhere = ''] = heard.slice(0, -1).sort();
      assert.match(twice, /^1 settlement\.answers: duplicate answers for one delivery/);
      assert.equal(done, `${LARGEST} settled`);
      assert.match(elsewhere, /^2 settlement\.append\.stream: .*"another"/);
      const { acknowledged, parked } = await client.group(group).info();
      assert.deepEqual([acknowledged, parked], [1, 0]);
    }
    assert.equal((await cluster.equalDumps()).length, 1);
  }),
);
