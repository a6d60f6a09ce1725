import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.js';
import { FlotillaClient } from '../../src/client/index.js';
import { RpcServer } from '../../src/rpc/server.js';
import { proto } from '../../src/wire/index.js';
import { freePort } from '../support/processes/free-ports.js';

test('revokes a new API key if an older node created it without its consumer group restriction', async (context) => {
  const server = new RpcServer({ onInternalError: assert.ifError });
  const [cluster, access] = [proto.ClusterServiceDefinition, proto.AccessServiceDefinition];
  const { createApiKey, revokeApiKey } = access.methods;
  const revoked: string[] = [];
  server.add(
    { ...cluster, methods: { listMembers: cluster.methods.listMembers } },
    {
      listMembers: async () => ({ ...proto.ListMembersResponse.decode(new Uint8Array()), highestVersion: 4 }),
    },
  );
  server.add(
    { ...access, methods: { createApiKey, revokeApiKey } },
    {
      createApiKey: async (request) => {
        const permissions = request.permissions.map((each) => ({ ...each, groups: [] }));
        return { apiKey: { ...request, permissions, createdMs: 1 }, secret: 'secret' };
      },
      revokeApiKey: async ({ name }) => {
        if (name === 'stuck') throw new FlotillaError('OUTCOME_UNKNOWN', 'the leader was lost');
        revoked.push(name);
        return proto.RevokeApiKeyResponse.decode(new Uint8Array());
      },
    },
  );
  context.after(() => server.close(0));
  await using client = new FlotillaClient({ hosts: `127.0.0.1:${await server.listen('127.0.0.1', await freePort())}` });
  const create = (name: string) => client.access.createKey(name, [{ actions: ['consume'], groups: ['billing'] }]);
  await assert.rejects(create('worker'), { code: 'UPGRADE_NEEDED' });
  assert.deepEqual(revoked, ['worker']);
  await assert.rejects(create('stuck'), { code: 'OUTCOME_UNKNOWN', message: /delete the unlimited account/ });
});
