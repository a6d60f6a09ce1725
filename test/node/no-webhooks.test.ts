import assert from 'node:assert/strict';
import { test } from 'node:test';
import { open } from '../../src/node/index.ts';
import { afterwards, scratchDirectory } from '../storage/fixture.ts';
import { Receiver } from '../support/clients/receiver.ts';
import { until } from '../support/until.ts';

test('a store with no-webhooks sends nothing, reports that, and keeps the backlog', async (context) => {
  const dataDir = await scratchDirectory(context);
  const receiver = await Receiver.start();
  afterwards(context, () => receiver.stop());
  const flags = { 'webhook-allow': '127.0.0.1' };
  const silent = await open({ dataDir, flags: { ...flags, 'no-webhooks': true } });
  afterwards(context, () => silent.close());
  const findings = async (): Promise<string[]> =>
    (await silent.client.diagnose()).filter(({ check }) => check === 'webhook').map(({ evidence }) => evidence);
  assert.deepEqual(await findings(), []);

  const webhook = silent.client.webhook('shop');
  await webhook.create({ url: receiver.url });
  for (const data of ['a', 'b', 'c']) await silent.client.produce({ namespace: '/orders', data });
  await assert.rejects(webhook.test(), { code: 'INVALID_ARGUMENT', message: /--no-webhooks/ });
  assert.deepEqual(await findings(), [
    `webhook "shop" is not delivering, because the stream's leader runs with --no-webhooks; its backlog is 3`,
  ]);
  await silent.close();
  assert.equal(receiver.connections, 0);

  const sending = await open({ dataDir, flags });
  afterwards(context, () => sending.close());
  await until('the backlog is delivered', () => receiver.requests.length === 3);
});
