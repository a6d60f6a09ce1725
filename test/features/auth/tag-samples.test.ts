import assert from 'node:assert/strict';
import { test } from 'node:test';
import { callWithRetry } from '../../../src/client/connection/call-with-retry.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { securedNode } from '../derived/fixture.ts';
import { importUsers, UNTAGGED } from '../migration/fixture.ts';

const withStream = await securedNode();

async function sample(client: FlotillaClient, fields: object = {}) {
  const context = Reflect.get(client, 'context');
  const queries = [{ glob: '/users/*/registered', tagName: 'email', version: 0, ...fields }];
  const request = { stream: context.stream, incarnation: '', queries, recordedOnly: false };
  const [first] = (await callWithRetry(context, proto.DefinitionServiceDefinition, 'sampleTags', request)).samples;
  assert.ok(first);
  return first.events.map(({ namespace }) => namespace);
}

test(
  'a listing of untagged events has only the events that the caller may read',
  withStream(async ({ client, connectWith }) => {
    await importUsers(client, 'ann', 'bob');
    await client.typed(UNTAGGED).migrate();
    const reader = (glob: string) => connectWith({ actions: ['read'], namespaces: [glob] });
    assert.deepEqual(await sample(client), ['/users/0/registered', '/users/1/registered']);
    assert.deepEqual(await sample(await reader('/users/1/**')), ['/users/1/registered']);
    assert.deepEqual(await sample(await reader('/orders/**')), []);
    await assert.rejects(sample(await connectWith({ actions: ['append', 'consume'] })), { code: 'PERMISSION_DENIED' });
    for (const fields of [{ glob: '' }, { tagName: '' }, { tagName: 'a:b' }, { start: { $case: 'after', value: 'x' } }])
      await assert.rejects(sample(client, fields), { code: 'INVALID_ARGUMENT' });
  }),
);
