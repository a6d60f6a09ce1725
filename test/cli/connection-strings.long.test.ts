import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { inspect } from 'node:util';
import { FlotillaClient } from '../../src/client/index.ts';
import { fingerprintsOf } from '../../src/grpc-transport/index.ts';
import { runCli } from '../support/processes/cli.ts';
import { Cluster } from '../support/processes/cluster.ts';

const folder = mkdtempSync(join(tmpdir(), 'flotilla-urls-'));
const [certificate, key] = [join(folder, 'own.pem'), join(folder, 'own.key')];
const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=own'.split(' ');
execFileSync('openssl', [...request, '-addext', 'subjectAltName=IP:127.0.0.1', '-out', certificate, '-keyout', key], {
  stdio: 'ignore',
});
const args = ['--tls-cert', certificate, '--tls-key', key];
const cluster = await Cluster.plan({ nodes: 1, isSecure: true, isEmbedded: true, args });
after(async () => {
  await cluster.close();
  rmSync(folder, { recursive: true });
});
await cluster.start();
const { address, port } = cluster.node(1);
const admin = cluster.client({ ca: cluster.key.ca, identity: cluster.key.identity });
await admin.createStream('orders');
await admin.produce({ namespace: '/a', data: 'in default' });
await cluster
  .client({ ca: cluster.key.ca, identity: cluster.key.identity, stream: 'orders' })
  .produce({ namespace: '/a', data: 'in orders' });
const { secret } = await admin.access.createKey('root', [{ actions: ['admin', 'read'] }]);
const [pin] = fingerprintsOf(cluster.key.ca);
const url = `flotillas://${secret}@${address}/orders?ca=${pin}`;

async function output(line: string, env: Record<string, string> = {}): Promise<string> {
  const { code, stdout, stderr } = await runCli(line.split(' '), { env });
  assert.deepEqual([code, stderr], [0, ''], line);
  return stdout.trim();
}

test('key create prints a string that works as FLOTILLA_URL, even if the node has its own certificate', async () => {
  const withKey = `--cluster-key ${cluster.key.path}`;
  const created = JSON.parse(await output(`key create shop --allow read --on orders --json -H ${address} ${withKey}`));
  assert.equal(created.url, `flotillas://${created.secret}@${address}/orders?ca=${pin}`);
  assert.match(await output('consume', { FLOTILLA_URL: created.url }), /in orders/);
  assert.equal(await output(`cluster ca --fingerprint ${withKey}`, { FLOTILLA_URL: url.slice(0, -1) }), pin);
});

test("the operator's certificate can be pinned or trusted, and must match the host", async () => {
  const unpinned = `flotillas://${secret}@${address}?discover=false`;
  const defaults = join(folder, 'defaults.pem');
  writeFileSync(defaults, cluster.key.ca);
  const trusting = { NODE_EXTRA_CA_CERTS: certificate, GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: defaults };
  assert.match(await output(`consume -H ${unpinned}`, trusting), /in default/);
  const pinned = await output(`key create own --allow read --print-url -H ${unpinned} --ca ${certificate}`);
  assert.equal(pinned.split('?')[1], `ca=${fingerprintsOf(readFileSync(certificate, 'utf8'))}&discover=false`);
  assert.match(await output(`consume -H ${pinned}`), /in default/);
  const [untrusted, misnamed] = await Promise.all([
    runCli(['consume', '-v', '-H', unpinned]),
    runCli(['consume', '-H', pinned.replace('127.0.0.1', 'localhost')]),
  ]);
  assert.ok(untrusted.code !== 0 && !untrusted.stderr.includes(secret), untrusted.stderr);
  assert.deepEqual([misnamed.code, misnamed.stdout], [untrusted.code, '']);
  assert.match(misnamed.stderr, /has a certificate for another name/);
});

test('flags override a string, and a string in a flag overrides variables', async () => {
  assert.match(await output('consume --stream default', { FLOTILLA_URL: url }), /in default/);
  const env = { FLOTILLA_URL: 'wrong', FLOTILLA_CLIENT_STREAM: 'default', FLOTILLA_CLIENT_TOKEN: 'wrong' };
  assert.match(await output(`consume -H ${url}`, env), /in orders/);
  assert.match(await output(`consume -p ${port} --cluster-key ${cluster.key.path}`, { FLOTILLA_URL: url }), /default/);
});

test('a context can hold a string, and lends nothing to another one', async () => {
  mkdirSync(join(folder, 'flotilla'));
  const contexts = { a: { host: url }, b: { host: url, stream: 'orders', 'api-key': secret } };
  writeFileSync(join(folder, 'flotilla/config.yaml'), JSON.stringify({ 'current-context': 'b', contexts }), {
    mode: 0o600,
  });
  const env = { XDG_CONFIG_HOME: folder, FLOTILLA_URL: url.replace('/orders', '') };
  assert.match(await output('consume --context a', env), /in orders/);
  const shown = JSON.parse(await output('context show a --json', env));
  assert.deepEqual(shown, { name: 'a', current: false, host: address, stream: 'orders' });
  assert.match(await output(`consume -H ${env.FLOTILLA_URL}`, env), /in default/);
  const { code, stdout, stderr } = await runCli(['consume'], { env });
  assert.deepEqual([code, stdout], [2, '']);
  assert.match(stderr, /FLOTILLA_URL and the current context both select a cluster.*--host or --context/);
});

test('a usage error names the source and the part, but not the secret', async () => {
  for (const [line, env, message] of [
    ['consume', { FLOTILLA_URL: `${url}&tls=1` }, /FLOTILLA_URL: the parameter "tls" is unknown/],
    [`consume -H https://${secret}@${address}`, {}, /--host.*the scheme/],
    [`consume -H flotilla://${address} --api-key ${secret}`, {}, /--api-key.*needs TLS/],
    [`consume -H ${url} -p ${port}`, {}, /--port.*in the connection string/],
    [`consume -H ${address} ${url}`, {}, /argument/],
  ] as const) {
    const { code, stderr } = await runCli(line.split(' '), { env });
    assert.match(stderr, message);
    assert.deepEqual([code, stderr.includes(secret)], [2, false]);
  }
});

test('the CLI exits before it connects if FLOTILLA_URL leaves the cluster unclear', async () => {
  for (const [env, message] of [
    [{ FLOTILLA_URL: '' }, /FLOTILLA_URL: is empty/],
    [{ FLOTILLA_URL: 'http://localhost:4000' }, /FLOTILLA_URL: is an HTTP address/],
    [{ FLOTILLA_URL: url, FLOTILLA_CLIENT_PORT: `${port}` }, /FLOTILLA_URL and FLOTILLA_CLIENT_PORT both/],
  ] as const) {
    // Without the refusal, the invalid stream would still keep the command from connecting.
    const { code, stderr } = await runCli(['consume', '--stream', '/'], { env });
    assert.match(stderr, message);
    assert.equal(code, 2);
    assert.match(await output(`consume -H ${url}`, env), /in orders/);
  }
});

test('a webhook command does not claim that FLOTILLA_URL has no effect', async () => {
  // The invalid stream ends the command after the variables are checked, and before it connects.
  const env = { FLOTILLA_URL: url };
  const { code, stderr } = await runCli(['webhook', 'set', 'shop', '--timeout', '5s', '--stream', '/'], { env });
  assert.equal(code, 2, stderr);
  assert.doesNotMatch(stderr, /FLOTILLA_URL/);
});

test('a printed client shows no secret while it is connected', async () => {
  await using client = new FlotillaClient({ url });
  await client.stream();
  assert.equal(inspect(client, { depth: 20, showHidden: true }), `FlotillaClient(${address}/orders)`);
});
