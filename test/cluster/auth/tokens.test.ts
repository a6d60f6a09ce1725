import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { test } from 'node:test';
import { ACTIONS, type Action } from '../../../src/base/index.ts';
import type { ClientOptions, FlotillaClient, Grant } from '../../../src/client/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';
import { until } from '../../support/until.ts';

const PASSWORD = 'a long password';

const permission = (actions: readonly Action[], namespaces?: readonly string[]): Grant => ({
  actions,
  ...(namespaces && { namespaces }),
});

test('users and tokens work on every node of a secured cluster', async (context) => {
  const cluster = await Cluster.plan({ isEmbedded: true, isSecure: true });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity } = cluster.key;
  const client = (options: ClientOptions = {}): FlotillaClient => cluster.client({ ca, timeoutMs: 10_000, ...options });
  const admin = client({ identity });
  const { access } = admin;
  await admin.append([{ namespace: '/orders/1' }, { namespace: '/people/ann' }]);
  const namespacesRead = async (token: string): Promise<string[]> => {
    const names: string[] = [];
    for await (const { namespace } of client({ token }).read()) names.push(namespace);
    return names;
  };
  const everywhere = async (token: string, isGood: boolean): Promise<void> => {
    for (const node of cluster.nodes)
      await until(`node ${node.actor} ${isGood ? 'accepts' : 'rejects'} the token`, async () => {
        const url = `https://127.0.0.1:${node.port + 1000}/v1/streams/default/events`;
        const { status } = await getOverTls(url, [ca], { authorization: `Bearer ${token}` });
        return (status === 401) !== isGood;
      });
  };

  await context.test("a user's token works on every node and API, within the user's permissions", async () => {
    await access.createUser('ann', PASSWORD, [permission(['read', 'consume'], ['/orders/**'])]);
    await assert.rejects(access.createUser('Ann', PASSWORD, [permission(['read'])]), { code: 'ALREADY_EXISTS' });
    const { token, expiresMs } = await client().access.createToken({ user: 'ann', password: PASSWORD });
    assert.ok(Math.abs(expiresMs - Date.now() - 86_400_000) < 60_000);
    await everywhere(token, true);
    assert.deepEqual(await namespacesRead(token), ['/orders/1']);
    await assert.rejects(client({ token }).produce({ namespace: '/orders/1' }), {
      code: 'PERMISSION_DENIED',
      message: /user ann lacks the append permission/,
    });
    for (const wrong of [{ user: 'ann', password: 'wrong' }, { user: 'bob', password: PASSWORD }, {}])
      await assert.rejects(client().access.createToken(wrong), { code: 'UNAUTHENTICATED' });
    const [ann] = await access.users();
    assert.deepEqual(Object.keys(ann ?? {}), ['name', 'permissions', 'rateLimits', 'createdMs']);
  });

  await context.test("a token can be narrowed, but never exceeds its issuer's permissions or lifetime", async () => {
    const { secret: apiKey } = await access.createKey('shop', [permission(['read', 'append'], ['/orders/**'])]);
    const shop = client({ apiKey }).access;
    const narrow = await shop.createToken({ permissions: [permission(['read'], ['/orders/1'])], lifetimeMs: 60_000 });
    assert.deepEqual(await namespacesRead(narrow.token), ['/orders/1']);
    await assert.rejects(client({ token: narrow.token }).produce({ namespace: '/orders/1' }), {
      code: 'PERMISSION_DENIED',
    });
    const wider = [permission(['admin']), permission(['read']), permission(['read'], ['/**'])];
    for (const each of wider)
      await assert.rejects(shop.createToken({ permissions: [each] }), { code: 'PERMISSION_DENIED' });
    const again = await client({ token: narrow.token }).access.createToken();
    assert.equal(again.expiresMs, narrow.expiresMs - (narrow.expiresMs % 1000));
    await assert.rejects(client({ token: again.token }).produce({ namespace: '/orders/1' }), {
      code: 'PERMISSION_DENIED',
    });
    await assert.rejects(shop.createToken({ lifetimeMs: 86_400_001 }), { message: /^lifetime_ms: .*--max-token-age/ });
    await access.revokeKey('shop');
    await everywhere(narrow.token, false);
    await access.createKey('shop', [permission(ACTIONS)]);
    await assert.rejects(
      namespacesRead(narrow.token),
      { code: 'UNAUTHENTICATED' },
      'a reused key name does not revive tokens',
    );
  });

  await context.test('an open call ends when its token expires', async () => {
    const { token } = await client().access.createToken({ user: 'ann', password: PASSWORD, lifetimeMs: 3_000 });
    const tail = (async () => {
      for await (const _ of client({ token }).tail());
    })();
    await assert.rejects(tail, { code: 'UNAUTHENTICATED', message: /expired/ });
  });

  await context.test("changing the password or deleting the user revokes the user's tokens", async () => {
    const url = `https://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/events`;
    const logIn = async (password: string): Promise<string> =>
      (await client().access.createToken({ user: 'ann', password })).token;
    const token = await logIn(PASSWORD);
    const tail = client({ token }).tail()[Symbol.asyncIterator]();
    assert.equal((await tail.next()).value?.namespace, '/orders/1');
    const headers = { authorization: `Bearer ${token}`, accept: 'text/event-stream' };
    const [followed]: IncomingMessage[] = await once(get(url, { ca, headers, agent: false }), 'response');
    assert.equal(followed?.statusCode, 200);
    const ended = new Promise((resolve) => followed.resume().on('error', resolve));
    await access.setPassword('ann', 'another password');
    await assert.rejects(tail.next(), { code: 'UNAUTHENTICATED' });
    await ended;
    await assert.rejects(logIn(PASSWORD), { code: 'UNAUTHENTICATED' });
    const next = await logIn('another password');
    await access.deleteUser('ann');
    await everywhere(next, false);
    assert.deepEqual(await access.users(), []);
  });

  await context.test('users can change their own password only with the current one', async () => {
    await access.createUser('eve', PASSWORD, [permission(['read'])]);
    const other = 'another password';
    const { token } = await client().access.createToken({ user: 'eve', password: PASSWORD });
    const eve = client({ token }).access;
    await assert.rejects(eve.setPassword('eve', other), { code: 'PERMISSION_DENIED' });
    await assert.rejects(eve.changePassword('wrong', other), { code: 'UNAUTHENTICATED' });
    await assert.rejects(eve.changePassword(PASSWORD, 'short'), { message: /^new_password: .*8 to 256/ });
    await assert.rejects(client({ identity }).access.changePassword(PASSWORD, other), {
      message: /^user: is required/,
    });
    await eve.changePassword(PASSWORD, other);
    await everywhere(token, false);
    await client().access.changePassword(other, PASSWORD, { user: 'eve' });
    await assert.rejects(client().access.changePassword(other, PASSWORD, { user: 'eve' }), { code: 'UNAUTHENTICATED' });
    const url = `https://127.0.0.1:${cluster.node(3).port + 1000}/v1/password`;
    const body = JSON.stringify({ user: 'eve', password: PASSWORD, newPassword: other });
    const headers = { 'content-type': 'application/json' };
    const post = { method: 'POST', body };
    assert.equal((await getOverTls(url, [ca], headers, undefined, post)).status, 200);
    assert.equal((await getOverTls(url, [ca], headers, undefined, post)).status, 401);
  });

  await context.test('the CLI manages users, passwords and tokens', async () => {
    const node = cluster.node(2);
    const file = `${cluster.dataDir}/ca.pem`;
    writeFileSync(file, ca);
    const run = async (stdin: string, ...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await cluster.command(node, args, { input: stdin });
      return `${code} ${stdout}${stderr}`;
    };
    const holder = ['--cluster-key', cluster.key.path];
    assert.match(await run('short\n', 'user', 'create', 'cli', '--allow', 'consumer', ...holder), /^1 .*8 to 256/s);
    assert.match(await run(`${PASSWORD}\n`, 'user', 'create', 'cli', '--allow', 'consumer', ...holder), /^0 /);
    assert.match(await run('', 'user', 'list', ...holder), /^cli .*read, consume$/m);
    const made = await run(`${PASSWORD}\n`, 'token', 'create', '--user', 'cli', '--expires-in', '1m', '--ca', file);
    const [, token = ''] = /^0 (\S+)\n$/.exec(made) ?? [];
    assert.match(await run('', 'consume', '--ca', file, '--token', token), /^0 .*Namespace: \/orders\/1$/ms);
    const changed = await run(`${PASSWORD}\nmy own password\n`, 'user', 'password', '--user', 'cli', '--ca', file);
    assert.equal(changed, '0 Changed your password\n');
    assert.match(await run(`${PASSWORD}\n`, 'token', 'create', '--user', 'cli', '--ca', file), /^1 .*UNAUTHENTICATED/);
    assert.match(
      await run(`${PASSWORD}\n`, 'user', 'password', 'cli', ...holder),
      /^0 Changed the password of user cli/,
    );
    assert.match(await run('', 'user', 'delete', 'cli', ...holder), /^0 /);
    assert.match(await run('', 'consume', '--ca', file, '--token', token), /^1 .*UNAUTHENTICATED/s);
  });
});
