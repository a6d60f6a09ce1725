/** Enqueueing needs only `append`, in every interface, and reveals nothing outside the caller's namespaces. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Cluster } from '../../support/processes/cluster.ts';

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true });
after(() => cluster.close());
await cluster.start();
const { ca, identity } = cluster.key;
const admin = cluster.client({ ca, identity });

test('a key that may append to one namespace enqueues there, and learns nothing about other jobs', async () => {
  const { secret } = await admin.access.createKey('ann', [{ actions: ['append'], namespaces: ['/documents/ann'] }]);
  const client = cluster.client({ ca, apiKey: secret });
  const ocr = client.group('ocr', { subtree: '/documents' });
  const own = { namespace: '/documents/ann' };
  await assert.rejects(ocr.enqueue(own), { code: 'NOT_FOUND' });

  // Both jobs have one ordering key, and one batch.
  await admin.group('ocr', { subtree: '/documents', orderBy: '/documents' }).create();
  const batch = await admin.group('ocr').enqueue([{ namespace: '/documents/bob' }, own]);
  const found = await ocr.enqueue(own, { unique: true });
  assert.deepEqual([found.ids(), found.isDuplicate], [[batch.lastId], true]);
  await admin.group('ocr').cancel(found.id);
  assert.equal((await ocr.enqueue(own, { unique: true })).isDuplicate, false);

  for (const namespace of ['/documents/bob', '/documents/nobody', '/unselected'])
    await assert.rejects(ocr.enqueue({ namespace }, { unique: true }), { code: 'PERMISSION_DENIED' });
  await admin.group('audit', { subtree: '/salaries' }).create();
  await assert.rejects(client.group('audit').enqueue(own), { code: 'INVALID_ARGUMENT', message: /^(?!.*salaries)/ });
});
