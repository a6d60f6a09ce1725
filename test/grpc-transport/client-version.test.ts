import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../src/codecs/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { appendRequest, appendResponse, startFixture } from './rpc-fixture.ts';

const stating = (version: string) => ({ metadata: { 'flotilla-client-version': version } });

test('a client before 0.9.0 is refused before its handler runs, and the audit log records it', async (context) => {
  const outcomes: string[] = [];
  const { client, internalErrors } = await startFixture(
    context,
    {},
    { onAnswered: (_, __, code) => outcomes.push(code) },
  );
  const versions = ['0.2.0', '0.8.0', '0.8.99', '0.8', 'v0.8.0', '0.8.0-rc.1', '0.0.0'];
  for (const version of versions)
    await assert.rejects(client.unary('append', appendRequest(''), stating(version)), {
      code: 'UPGRADE_NEEDED',
      message: /upgrade .* to 0\.9\.0 or later/,
    });
  assert.deepEqual(internalErrors, []);
  assert.deepEqual(outcomes, new Array(versions.length).fill('UPGRADE_NEEDED'));
});

test('a later version, or a value that is not a version, is served', async (context) => {
  const { client } = await startFixture(context, { append: async () => appendResponse('served') });
  for (const version of ['0.9.0', '0.9.0-rc.1', '0.10.0-dev', '0.10.0', '1.0.0', '', 'latest', '0', 'my-app/0.1.0'])
    assert.equal((await client.unary('append', appendRequest(''), stating(version))).receipt?.firstId, 'served');
});

test('an outdated client that calls an unknown method is asked to upgrade itself', async (context) => {
  const { address } = await startFixture(context);
  const client = new RpcClient(proto.TagServiceDefinition, address);
  context.after(() => client.close());
  const request = proto.AddTagsRequest.decode(new Uint8Array(0));
  await assert.rejects(client.unary('addTags', request, stating('0.3.0')), { code: 'UPGRADE_NEEDED' });
  await assert.rejects(client.unary('addTags', request, stating('0.9.0')), { code: 'FOREIGN_NODE' });
});

test('calls between nodes are left to the handshake', async (context) => {
  const { server, address } = await startFixture(context);
  server.add(
    proto.TagServiceDefinition,
    {
      addTags: async () => proto.AddTagsResponse.decode(new Uint8Array(0)),
      repairTags: async () => proto.RepairTagsResponse.decode(new Uint8Array(0)),
    },
    { forNodes: true },
  );
  const client = new RpcClient(proto.TagServiceDefinition, address);
  context.after(() => client.close());
  await assert.doesNotReject(client.unary('addTags', proto.AddTagsRequest.decode(new Uint8Array(0)), stating('0.7.0')));
});
