import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { defineEvents, type FlotillaClient, type Grant } from '../../../src/client/index.ts';
import { fill, load as loadWith, SNAPSHOT, securedNode } from './fixture.ts';

const withStream = await securedNode();
const WRITER: Grant[] = [{ actions: ['read'] }, { actions: ['append'], namespaces: ['/a/**'] }];
const PASSWORD = 'long enough';

/** The forger has another `evolve`, so only the version may identify a snapshot. */
const load: typeof loadWith = (client, options, of) => loadWith(client, { trustVersion: true, ...options }, of);

/** Saves a snapshot whose count is 1,000 too high. */
function forge(client: FlotillaClient): Promise<number> {
  const snapshot = {
    ...SNAPSHOT,
    trustVersion: true,
    every: 1,
    serialize: (count: number) => count + 1000,
    deserialize: Number,
  };
  return client.aggregate('/a/1', 0, (count) => count + 1, { snapshot }).read();
}

test(
  'a snapshot survives a rotation of its key, but not a revocation, even if the name is reused',
  withStream(async ({ client, connect }) => {
    await fill(client, '/a/1', 6);
    await forge(connect({ identity: undefined, apiKey: (await client.access.createKey('forger', WRITER)).secret }));
    await client.access.rotateKey('forger', { overlapMs: 0 });
    assert.equal(await load(client), '0 of 1006');
    await client.access.revokeKey('forger');
    assert.equal(await load(client, { every: 100 }), '6 of 6');
    await client.access.createKey('forger', WRITER);
    assert.deepEqual([await load(client), await load(client)], ['6 of 6', '0 of 6']);
  }),
);

test(
  'a snapshot saved by a revoked key is ignored and saved again, even if it was correct',
  withStream(async ({ client, connect }) => {
    await fill(client, '/a/1', 6);
    await load(connect({ identity: undefined, apiKey: (await client.access.createKey('honest', WRITER)).secret }));
    await client.access.revokeKey('honest');
    assert.deepEqual([await load(client), await load(client)], ['6 of 6', '0 of 6']);
  }),
);

test(
  "a user's snapshot is ignored after a password change or a deletion",
  withStream(async ({ client, connect }) => {
    const { access } = client;
    await fill(client, '/a/1', 6);
    await access.createUser('ann', PASSWORD, WRITER);
    for (const end of [() => access.setPassword('ann', PASSWORD), () => access.deleteUser('ann')]) {
      const { token } = await access.createToken({ user: 'ann', password: PASSWORD });
      await forge(connect({ identity: undefined, token }));
      assert.equal(await load(client), '0 of 1006');
      await end();
      assert.equal(await load(client, { every: 100 }), '6 of 6');
    }
  }),
);

test(
  'snapshots are ignored while the stream has an exclusive writer',
  withStream(async ({ client, connectWith }) => {
    await fill(client, '/a/1', 6);
    await forge(await connectWith(...WRITER));
    await client.setStream({ writer: 'only' });
    assert.deepEqual([await load(client), await load(client)], ['6 of 6', '6 of 6']);
  }),
);

test(
  'discardSnapshots also removes snapshots built on others, and needs unrestricted manage permission',
  withStream(async ({ client, connectWith }) => {
    await fill(client, '/a/1', 6);
    await forge(await connectWith(...WRITER));
    await fill(client, '/a/1', 5);
    assert.equal(await load(client), '5 of 1011');
    const limits: Omit<Grant, 'actions'>[] = [{ namespaces: ['/a/**'] }, { groups: ['g'] }, { streams: ['other'] }];
    for (const limit of limits) {
      const limited = await connectWith({ actions: ['manage'], ...limit });
      await assert.rejects(limited.discardSnapshots(), { code: 'PERMISSION_DENIED' });
    }
    assert.equal(await load(client), '0 of 1011');
    await (await connectWith({ actions: ['manage'] })).typed(defineEvents({ '/a/1': z.unknown() })).discardSnapshots();
    assert.deepEqual([await load(client), await load(client)], ['11 of 11', '0 of 11']);
  }),
);
