import assert from 'node:assert/strict';
import { test } from 'node:test';
import { present } from '../../../src/base/index.js';
import { RpcClient, serialise } from '../../../src/rpc/index.js';
import { decodeMessage, packBody, proto } from '../../../src/wire/index.js';
import { produceRequest } from '../../rpc/rpc-fixture.js';
import { withEmbeddedCluster } from '../../support/processes/cluster.js';

type Client = RpcClient<typeof proto.MultiplexServiceDefinition>;

async function append(client: Client, namespace: string): Promise<string> {
  const stream = client.duplex('multiplexProduce');
  const packed = packBody([{ namespace, data: Buffer.from('x') }]);
  const value = serialise(proto.ProduceRequest, { ...produceRequest(1), packed });
  await stream.send({ commands: [{ callId: 1, action: { $case: 'open', value: {} } }] });
  for await (const { answers } of stream)
    for (const { content } of answers) {
      const outcome = content?.$case === 'response' ? content.value.outcome : content;
      if (outcome?.$case === 'receipt') return outcome.value.firstId;
      if (outcome?.$case === 'opened')
        await stream.send({ commands: [{ callId: 1, action: { $case: 'request', value } }] });
      else assert.equal(outcome?.$case, 'leader', JSON.stringify(outcome));
    }
  assert.fail('the stream ended without a receipt');
}

async function call(client: Client, action: proto.CallCommand['action']): Promise<Uint8Array[]> {
  const stream = client.duplex('multiplex');
  const responses: Uint8Array[] = [];
  await stream.send({ commands: [{ callId: 1, action, creditBytes: 65_536 }] });
  for await (const { answers } of stream)
    for (const { response, failure, done } of answers) {
      assert.equal(failure, undefined);
      if (response.byteLength > 0) responses.push(response);
      if (done) return responses;
    }
  assert.fail('the stream ended before the call');
}

test(
  'a node serves the multiplexed appends, gets and reads of clients of 0.2.0 and 0.3.0',
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
    const client = new RpcClient(proto.MultiplexServiceDefinition, present(cluster.nodes[0], 'a node').address);
    context.after(() => client.close());
    const id = await append(client, '/a');
    const got = await call(client, { $case: 'get', value: { stream: '', id, incarnation: '' } });
    assert.deepEqual(
      got.map((bytes) => decodeMessage(proto.GetResponse, bytes).event?.namespace),
      ['/a'],
    );
    const read = await call(client, { $case: 'read', value: proto.ReadRequest.decode(new Uint8Array(0)) });
    const ids = read.flatMap((bytes) => {
      const { content } = decodeMessage(proto.ReadResponse, bytes);
      return content?.$case === 'events' ? content.value.events.map((event) => event.id) : [];
    });
    assert.deepEqual(ids, [id]);
  }),
);
