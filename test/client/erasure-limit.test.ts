import assert from 'node:assert/strict';
import { test } from 'node:test';
import { VERSION_5, VERSION_6 } from '../../src/base/index.js';
import { FlotillaClient } from '../../src/client/index.js';
import { RpcServer } from '../../src/rpc/server.js';
import { proto } from '../../src/wire/index.js';
import { freePort } from '../support/processes/free-ports.js';

test('sends an erasure with maxEvents only once no member could ignore the limit', async (context) => {
  const server = new RpcServer({ onInternalError: assert.ifError });
  const [cluster, erasure] = [proto.ClusterServiceDefinition, proto.ErasureServiceDefinition];
  const versions = { highestVersion: VERSION_5, activeVersion: VERSION_5 };
  const limits: unknown[] = [];
  server.add(
    { ...cluster, methods: { listMembers: cluster.methods.listMembers } },
    { listMembers: async () => ({ ...proto.ListMembersResponse.decode(new Uint8Array()), ...versions }) },
  );
  server.add(
    { ...erasure, methods: { erase: erasure.methods.erase } },
    {
      erase: async ({ limit }) => {
        limits.push(limit?.value);
        return { erasure: proto.Erasure.decode(new Uint8Array()), incarnation: '', skippedEvents: 0 };
      },
    },
  );
  context.after(() => server.close(0));
  await using client = new FlotillaClient({ hosts: `127.0.0.1:${await server.listen('127.0.0.1', await freePort())}` });
  await assert.rejects(client.erase({ glob: '/a' }, { maxEvents: 0 }), { code: 'UPGRADE_NEEDED' });
  await client.erase({ glob: '/a' });
  Object.assign(versions, { highestVersion: VERSION_6, activeVersion: VERSION_6 });
  await client.erase({ glob: '/a' }, { maxEvents: 0 });
  assert.deepEqual(limits, [undefined, 0]);
});
