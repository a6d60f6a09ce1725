import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, VERSION_10 } from '../../../src/base/index.ts';
import { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { RpcServer } from '../../../src/grpc-transport/server.ts';

/** A consumer group on a node that fails the first change with `code`, and later ones with NOT_FOUND. */
async function failingGroup(context: TestContext, code: 'OUTCOME_UNKNOWN' | 'NO_LEADER') {
  const server = new RpcServer({ onInternalError: assert.ifError });
  const [cluster, groups] = [proto.ClusterServiceDefinition, proto.GroupServiceDefinition];
  const { resetGroup, setGroup } = groups.methods;
  let calls = 0;
  const fail = () => Promise.reject(new FlotillaError(++calls === 1 ? code : 'NOT_FOUND', 'the change failed'));
  server.add(
    { ...cluster, methods: { listMembers: cluster.methods.listMembers } },
    { listMembers: async () => ({ members: [], highestVersion: VERSION_10, activeVersion: VERSION_10 }) },
  );
  server.add({ ...groups, methods: { resetGroup, setGroup } }, { resetGroup: fail, setGroup: fail });
  const client = new FlotillaClient({ hosts: `127.0.0.1:${await server.listen('127.0.0.1', 0)}` });
  context.after(() => client.close());
  context.after(() => server.close(0));
  return { group: client.group('billing'), calls: () => calls };
}

test('a reset that may have been applied is not sent again', async (context) => {
  for (const start of ['beginning', 'end'] as const) {
    const { group, calls } = await failingGroup(context, 'OUTCOME_UNKNOWN');
    await assert.rejects(group.reset(start), { code: 'OUTCOME_UNKNOWN', uncertain: true });
    assert.equal(calls(), 1);
  }
});

test('a reset that had no effect is sent again', async (context) => {
  const { group, calls } = await failingGroup(context, 'NO_LEADER');
  await assert.rejects(group.reset('end'), { code: 'NOT_FOUND' });
  assert.equal(calls(), 2);
});

test('a change of settings is sent again after an unknown outcome', async (context) => {
  const { group, calls } = await failingGroup(context, 'OUTCOME_UNKNOWN');
  await assert.rejects(group.set({ maxDeliveries: 5 }));
  assert.equal(calls(), 2);
});
