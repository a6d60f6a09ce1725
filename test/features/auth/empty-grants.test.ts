import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import type { Grant } from '../../../src/client/index.ts';
import { HttpApis } from '../../support/clients/http-api.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

const INVALID = { code: 'INVALID_ARGUMENT' };
const actions = ['read'] as const;
const LISTS = ['namespaces', 'streams', 'groups'];
const BESIDE_OTHERS = [
  { streams: ['default'], namespaces: [] },
  { streams: [], namespaces: ['/a'] },
  { streams: [], namespaces: [] },
  { streams: ['default'], namespaces: ['/a'], groups: [] },
];

test(
  'a grant',
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster, context) => {
    const { ca, identity } = cluster.key;
    const { secret: apiKey } = await cluster.client({ ca, identity }).access.createKey('app', [{ actions: ['admin'] }]);
    const { access } = cluster.client({ ca, apiKey });

    await context.test('is refused if a limit has no value', async () => {
      const slips = LISTS.flatMap((key) => [[], undefined, null, ['']].map((value) => ({ [key]: value })));
      for (const slip of [
        ...slips,
        ...BESIDE_OTHERS,
        { streams: ['default'], namespaces: undefined },
        { tenant: 'a' },
      ]) {
        const permissions = [{ actions, ...slip } as Grant];
        await assert.rejects(access.createToken({ permissions }), INVALID, inspect(slip));
        await assert.rejects(access.createKey('k', permissions), INVALID, inspect(slip));
        await assert.rejects(access.createUser('u', 'a long password', permissions), INVALID, inspect(slip));
      }
      for (const flag of ['-n', '--on', '--group']) {
        const args = ['key', 'create', 'k', '--allow', 'read', flag, '', '--cluster-key', cluster.key.path];
        assert.notEqual((await cluster.command(cluster.node(1), args)).code, 0, flag);
      }
      await assert.rejects(access.createKey('k', []), INVALID);
      assert.equal((await access.keys()).length, 1);
    });

    await context.test('is refused if its lifetime is not a positive whole number', async () => {
      for (const lifetimeMs of [Number.NaN, 0.5, -1]) await assert.rejects(access.createToken({ lifetimeMs }), INVALID);
    });

    await context.test("does not fall back to all of the caller's permissions", async () => {
      const logins = [undefined, ''].map((blank) => ({ user: blank, password: blank }));
      for (const options of [{ permissions: undefined }, { permissions: [] }, { actions }, ...logins])
        await assert.rejects(access.createToken(options as object), INVALID, inspect(options));
    });

    await context.test('can be a permission that the client returned, but not a list computed from one', async () => {
      const limits = [{}, { streams: ['default'] }, { namespaces: ['/a'] }, { groups: ['g'] }];
      const grants = limits.map((limit) => ({ actions, ...limit }));
      const { permissions } = await access.createKey('original', grants);
      const copies = [permissions, permissions.map((permission) => ({ ...permission, actions }))];
      for (const [at, copy] of copies.entries())
        assert.deepEqual((await access.createKey(`copy${at}`, copy)).permissions, permissions);
      await access.createToken({ permissions });
      await access.createToken({ permissions: permissions.map(({ namespaces }) => ({ actions, namespaces })) });
      assert.deepEqual(permissions[0], { actions, streams: [], namespaces: [] });
      const computed = permissions.map((each) => ({ ...each, namespaces: each.namespaces.filter(Boolean) }));
      await assert.rejects(access.createKey('computed', computed), /namespaces: must not be empty.*omit the key/);
    });
  }),
);

test('HTTP refuses a grant with an empty list', async (context) => {
  const apis = new HttpApis();
  context.after(() => apis.close());
  const address = await apis.serve({ tokens: { createToken: async () => ({ token: 't', expiresMs: 0 }) } });
  const statusOf = async (path: string, body: object): Promise<number> => {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
    return (await fetch(`http://${address}/v1/${path}`, request)).status;
  };
  for (const [path, rest] of Object.entries({ tokens: {}, keys: { name: 'k' }, users: { name: 'u', password: 'p' } }))
    for (const permissions of [...LISTS.map((key) => ({ [key]: [] })), ...BESIDE_OTHERS].map((each) => [
      { actions, ...each },
    ]))
      assert.equal(await statusOf(path, { permissions, ...rest }), 400, inspect([path, permissions]));
  assert.equal(await statusOf('tokens', { permissions: [] }), 400);
  assert.equal(await statusOf('tokens', { user: '', password: '' }), 400);
  assert.equal(await statusOf('tokens', { permissions: [{ actions, streams: ['default'] }] }), 201);
});
