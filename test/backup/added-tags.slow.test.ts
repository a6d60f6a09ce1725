import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileErasureSelector } from '../../src/codecs/index.ts';
import { eraseInBucket } from '../../src/offline/backup/backup-erasure.ts';
import { DAY_MS, Site } from './fixture.ts';

test('an event and its added tags leave a bucket together, although they are in different objects', async () => {
  const site = new Site();
  const cluster = site.start('original', { objectBytes: 4096 });
  const filler = `other ${'x'.repeat(3000)}`;
  cluster.main.append('ann', 'bob secret', 'eve', filler, filler);
  cluster.main.addTag(1, 'email:ann');
  cluster.main.addTag(2, 'email:bob');
  cluster.main.append(filler, filler);
  for (const erased of [3, 1]) {
    await cluster.settle();
    assert.notDeepEqual(await site.holding('email:ann'), []);
    cluster.main.erase(erased);
    await cluster.round();
    await cluster.settle(2 * DAY_MS);
  }
  assert.deepEqual(await site.holding('email:ann'), []);
  const selector = compileErasureSelector({ filter: { tags: ['email:bob'] } });
  assert.equal((await eraseInBucket(site.store, selector, { stream: 'default', purgeNow: true })).events, 1);
  assert.deepEqual([await site.holding('email:bob'), await site.holding('bob secret')], [[], []]);
});
