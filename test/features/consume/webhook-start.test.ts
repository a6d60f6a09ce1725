import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { deposit, filled } from '../../stream/event-index/filled-stream.ts';
import { withTestCluster } from '../../support/in-memory.ts';

const ALL = { globs: [], exclude: [], types: [], where: [], ignoreCase: false };

function limit(context: TestContext, limits: Partial<Record<keyof typeof LIMITS, number>>): void {
  const original = { ...LIMITS };
  context.after(() => Object.assign(LIMITS, original));
  Object.assign(LIMITS, limits);
}

test("the search for a webhook's backlog uses the index", async (context) => {
  limit(context, { readChunkBytes: 4096 });
  const eventAt = (at: number) => ({ ...deposit(at), ...(at === 9000 && { type: 'rare', tags: ['rare'] }) });
  const { stream, storage } = await filled(eventAt);
  const found = [];
  for (const word of ['absent', 'rare'])
    for (const terms of [{ globs: [`/${word}/**`] }, { types: [word] }, { tags: [word] }]) {
      storage.readRequests = 0;
      found.push(await stream.consumers.hasMatch({ ...ALL, ...terms }, 0));
      assert.ok(storage.readRequests <= 5, `${storage.readRequests} reads of the log`);
    }
  assert.deepEqual(found, [false, false, false, false, true, true]);
});

test(
  'a webhook needs a start if the search for its backlog takes too long',
  withTestCluster({}, async ({ client }, context) => {
    for (let at = 0; at < 20; at++) await client.produce({ namespace: '/orders/1', data: { text: 'a'.repeat(2000) } });
    const options = { url: 'http://127.0.0.1:1/', where: ['data.text = b'] };
    await client.webhook('searched').create(options);
    limit(context, { missedSearchMs: 0, readChunkBytes: 4096 });
    const message = /^start: is required, because the stream is too long .*'end'.*'beginning'/;
    await assert.rejects(client.webhook('w').create(options), { code: 'INVALID_ARGUMENT', message });
    await client.webhook('w').create({ ...options, start: 'beginning' });
  }),
);
