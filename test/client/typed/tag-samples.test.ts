import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fetchTagSamples } from '../../../src/client/typed/migration/tag-samples.js';
import { RpcClient } from '../../../src/rpc/index.js';
import { clientOf, cluster } from '../../support/fakes/fake-cluster.js';

test('a tag check falls back as soon as one node is too old to sample tags', async (context) => {
  const client = clientOf((await cluster(3)).nodes);
  const { mock } = context.mock.method(RpcClient.prototype, 'unaryOf');
  assert.equal(await fetchTagSamples(client.context, [{ glob: '/a', tagName: 'owner' }]), undefined);
  assert.equal(mock.calls.filter(({ arguments: [, name] }) => name === 'sampleTags').length, 1);
});
