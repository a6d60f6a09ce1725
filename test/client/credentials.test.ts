import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { FlotillaClient } from '../../src/client/index.ts';

const hosts = '127.0.0.1:1';

test('logging a client does not reveal its API key or token', async () => {
  for (const option of ['apiKey', 'token']) {
    const client = new FlotillaClient({ hosts, [option]: 'top-secret' });
    const logged = inspect(client, { depth: null, customInspect: false }) + JSON.stringify(client);
    await client.close();
    assert.equal(logged.includes('top-secret'), false, option);
  }
});
