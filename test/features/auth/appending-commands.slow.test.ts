/** A command that appends needs only the permission `append`, and its checks cost the caller nothing. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { z } from 'zod';
import { ACTIONS } from '../../../src/base/index.ts';
import { defineEvents, type Grant } from '../../../src/client/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const args = ['--status-log', 'audit'];
const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true, args });
after(() => cluster.close());
await cluster.start();
const { ca, identity, path: keyPath } = cluster.key;
writeFileSync(`${keyPath}.ca`, ca);
const admin = cluster.client({ ca, identity });
const audit = admin.forStream('audit');
await admin.createStream('shop');
const shop = admin.forStream('shop');
await shop.typed(defineEvents({ '/paid/{id}': { version: 2, data: z.string(), upcast: [String] } })).migrate();
await shop.group('mailer').create();

const LINE = `${JSON.stringify({ namespace: '/paid/1', data: 'a', metadata: { 'flotilla-version': '2' } })}\n`;
const VERSION = '--metadata flotilla-version=2';

/** NAME is unique for each run. */
const COMMANDS = [
  `produce -n /paid/1 -d a ${VERSION}`,
  `produce -n /paid/1 -d a --if-none /NAME ${VERSION}`,
  `produce -n /paid/1 -d a --delay 1h ${VERSION}`,
  `produce -n /paid/1 -d a --non-durable ${VERSION}`,
  `produce -n /paid/1 --stdin ${VERSION}`,
  'produce --ndjson',
  'import - --accept-receivers',
  'import - --accept-receivers --name NAME',
  'import - --accept-receivers --json',
  'import - --accept-receivers --json --name NAME-json',
  `recurring set NAME --every 1d -n /paid/1 ${VERSION}`,
  'recurring trigger NAME',
];

/** This also needs `manage`. */
const KEEP_OWNER = `recurring set NAME --every 2d -n /paid/1 --keep-owner ${VERSION}`;

async function run(line: string, name: string, secret: string, exitCode = 0): Promise<string> {
  const access = ['--stream', 'shop', '--api-key', secret, '--ca', `${keyPath}.ca`];
  const words = line.replace('NAME', name).split(' ');
  const { code, stderr } = await cluster.command(cluster.node(1), [...words, ...access], { input: LINE });
  assert.equal(code, exitCode, `${line}: ${stderr}`);
  return stderr;
}

/** The status log is written in order, so a last deliberate refusal shows that it is complete. */
async function refusalsOf(name: string, secret: string): Promise<string[]> {
  await assert.rejects(cluster.client({ ca, apiKey: secret }).access.createKey('x', [{ actions: ['read'] }]), {
    code: 'PERMISSION_DENIED',
  });
  return await until('the refusal is recorded', async () => {
    const events = await Array.fromAsync(audit.read({ glob: '/$status/refusals' })).catch(() => []);
    const calls = events.filter((event) => event.text().includes(name)).map(({ type }) => type ?? '');
    return calls.at(-1) === 'CreateApiKey' && calls.slice(0, -1);
  });
}

test('a key that may only append causes no refusal', async () => {
  const { secret } = await admin.access.createKey('writer', [{ actions: ['append'] }]);
  for (const line of COMMANDS) await run(line, 'writer', secret);
  assert.match(await run('produce -n /paid/1 -d a', '', secret, 1), /flotilla-version=2/);
  assert.deepEqual(await refusalsOf('writer', secret), []);
});

test('a key that may read only some namespaces causes no refusal', async () => {
  const { secret } = await admin.access.createKey('tenant', [
    { actions: ['append'] },
    { actions: ['read', 'manage'], namespaces: ['/other/**'] },
  ]);
  for (const line of COMMANDS) await run(line, 'tenant', secret);
  assert.match(await run('produce -n /paid/1 -d a', '', secret, 1), /flotilla-version=2/);
  assert.deepEqual(await refusalsOf('tenant', secret), []);
});

test('a key with rate limits spends no allowance but that of `append`', async () => {
  const actions = ACTIONS.filter((action) => action !== 'admin');
  const rateLimits = actions.filter((action) => action !== 'append').map((action) => `${action}=1/h`);
  const { secret } = await admin.access.createKey('limited', [{ actions }], { rateLimits });
  // Any counted call of a command would exhaust its allowance, and the next one would be refused.
  for (const name of ['first', 'second']) for (const line of [...COMMANDS, KEEP_OWNER]) await run(line, name, secret);
  await run('consume -n /paid/1 --limit 3', '', secret);
  assert.deepEqual(await refusalsOf('limited', secret), []);
});

test('an import names only the receivers that its key may list', async () => {
  const webhook = shop.webhook('hook');
  await webhook.create({ url: 'https://127.0.0.1:1/', glob: '/paid/1', start: 'end' });
  const receiversFor = async (name: string, ...grants: Grant[]): Promise<string[]> => {
    const { secret } = await admin.access.createKey(name, [{ actions: ['append'] }, ...grants]);
    const client = cluster.client({ ca, apiKey: secret, stream: 'shop' });
    const { receivers } = await client.import(name, () => [{ cursor: 1, event: { namespace: '/paid/1' } }], {
      dryRun: true,
    });
    assert.deepEqual(await refusalsOf(name, secret), []);
    return receivers.map(({ kind, name }) => `${kind} ${name}`.trim());
  };
  assert.deepEqual(await receiversFor('blind'), ['hidden']);
  assert.deepEqual(await receiversFor('scoped', { actions: ['read'], namespaces: ['/other/**'] }), ['hidden']);
  assert.deepEqual(await receiversFor('grouped', { actions: ['read'], groups: ['mailer'] }), [
    'group mailer',
    'hidden',
  ]);
  assert.deepEqual(await receiversFor('manager', { actions: ['manage'] }), ['webhook hook', 'hidden']);
  assert.deepEqual(await receiversFor('operator', { actions: ['read', 'manage'] }), ['group mailer', 'webhook hook']);
  await webhook.delete();
});

test('a dry run spends one read, on the definitions, and causes no refusal if it may not read', async () => {
  const grants = [{ actions: ['append', 'read'] }];
  const { secret } = await admin.access.createKey('trial', grants, { rateLimits: ['read=2/h'] });
  const stderr = await run('import - --dry-run', '', secret);
  assert.match(stderr, /consumer group "mailer" would receive/);
  await run('consume -n /paid/1 --limit 1', '', secret);

  const { secret: appender } = await admin.access.createKey('appender', [{ actions: ['append'] }]);
  assert.match(await run('import - --dry-run', '', appender), /^warning: [^\n]*may not list[^\n]*\n$/);
  assert.deepEqual(await refusalsOf('appender', appender), []);
});

test('a dry run names the receivers to a key that may only read', async () => {
  const { secret } = await admin.access.createKey('reader', [{ actions: ['read'] }]);
  const stderr = await run('import - --dry-run', '', secret);
  assert.match(stderr, /consumer group "mailer" would receive/);
});
