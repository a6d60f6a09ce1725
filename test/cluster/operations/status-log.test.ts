import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster } from '../../support/processes/cluster.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';
import { until } from '../../support/until.ts';

test('the status log records client and node activity, but no secrets', async (context) => {
  const cluster = await Cluster.plan({ isEmbedded: true, isSecure: true, args: ['--status-log', 'status'] });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity } = cluster.key;
  const admin = cluster.client({ ca, identity });
  const password = 'a long password';
  await admin.access.createUser('ann', password, [{ actions: ['read'] }]);
  const { token } = await admin.access.createToken({ user: 'ann', password });
  const { secret: apiKey } = await admin.access.createKey('part', [
    { actions: ['read', 'consume'], streams: ['default'] },
  ]);
  await assert.rejects(admin.access.createToken({ user: 'ann', password: 'a wrong password' }));
  const part = cluster.client({ ca, apiKey });
  await assert.rejects(part.produce({ namespace: '/a' }), { code: 'PERMISSION_DENIED' });
  const { secret } = await admin.access.createKey('shop', [{ actions: ['producer'], namespaces: ['/orders/**'] }]);
  await assert.rejects(cluster.client({ ca, apiKey: secret }).produce({ namespace: '/a' }), {
    code: 'PERMISSION_DENIED',
  });
  await getOverTls(`https://127.0.0.1:${cluster.node(1).port + 1000}/metrics`, [ca], {
    authorization: `Bearer ${secret}`,
  });
  const events = part.readBatches({ tail: true });
  const first = events.next();
  await admin.produce({ namespace: '/a' });
  await first;
  await events.return();
  const [follower] = await cluster.followers();
  await admin.transferLeadership(follower?.actor);
  const { actor } = cluster.node(3);
  await admin.removeMember(actor);

  const told: string[] = [];
  const log = cluster.client({ ca, identity, stream: 'status' });
  const expected = [
    /^\/\$status\/connections opened .*"principal":"API key part","address":"127\.0\.0\.1:\d+"/m,
    /^\/\$status\/connections closed /m,
    /^\/\$status\/logins CreateToken .*"user":"ann","code":"OK"/m,
    /^\/\$status\/refusals CreateToken .*"user":"ann","code":"UNAUTHENTICATED"/m,
    /^\/\$status\/refusals \w+ .*"principal":"API key part".*"code":"PERMISSION_DENIED"/m,
    /^\/\$status\/refusals Produce .*"principal":"API key shop","address":"127.*"code":"PERMISSION_DENIED"/m,
    /^\/\$status\/refusals metrics .*"principal":"API key shop".*"code":"PERMISSION_DENIED"/m,
    /^\/\$status\/subscriptions begun .*"principal":"API key part","address":"127[^}]*"stream":"default"/m,
    /^\/\$status\/subscriptions ended .*"principal":"API key part"/m,
    /^\/\$status\/leadership elected .*"stream":"default"/m,
    new RegExp(`^/\\$status/membership left .*"member":${actor}`, 'm'),
    /^\/\$status\/administration CreateApiKey .*"principal":"the holder of the cluster key".*"name":"part"/m,
    new RegExp(`^/\\$status/administration RemoveMember .*"actorId":${actor}`, 'm'),
  ];
  await until('all entries are logged', async () => {
    told.length = 0;
    try {
      for await (const event of log.read({ glob: '/$status/**' }))
        told.push(`${event.namespace} ${event.type} ${event.text()}`);
    } catch {
      return false;
    }
    return expected.every((pattern) => pattern.test(told.join('\n')));
  }).catch(() => {
    for (const pattern of expected) assert.match(told.join('\n'), pattern);
  });
  const text = told.join('\n');
  for (const each of [password, 'a wrong password', token, apiKey, secret]) assert.ok(!text.includes(each));
  assert.doesNotMatch(text, /"principal":"actor/, 'the status log does not record its own activity');
  await assert.rejects(log.produce({ namespace: '/$status/logins' }), { code: 'INVALID_ARGUMENT' });
});
