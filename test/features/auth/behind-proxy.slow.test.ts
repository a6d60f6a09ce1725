/** The test acts as the proxy, so it sends plain HTTP and sets the forwarded headers. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { open } from '../../../src/node/index.ts';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';

const folder = mkdtempSync(join(tmpdir(), 'flotilla-proxied-'));
const key = ClusterKey.generate();
const authority = new CertificateAuthority(key.authorityKey);
const expired = authority.issueIdentity('own', [], new Date('2020-01-01'));
const port = await freePort();
const httpPort = port + 1000;
const base = `http://127.0.0.1:${httpPort}`;
const password = 'a long password';

async function start(proxy: string) {
  const flags = {
    'cluster-key': key.text,
    'behind-proxy': proxy,
    'initial-admin-password': password,
    'tls-cert': expired.certificate,
    'tls-key': expired.key,
    'log-dest': join(folder, 'log'),
  };
  const started = await open({ dataDir: join(folder, 'data'), port, httpPort, flags });
  await until('the node is ready', async () => (await statusOf('/readyz')) === 200);
  return started;
}

async function statusOf(path: string, headers = {}): Promise<number> {
  const [response] = await once(get(base + path, { headers, agent: false }), 'response');
  return response.resume().statusCode;
}

/** Sends an empty gRPC message, and returns the response headers. */
async function grpc(method: string, headers = {}, origin = base) {
  const session = connectHttp2(origin, { ca: authority.certificate, servername: 'node.flotilla.internal' });
  const request = { ':method': 'POST', ':path': `/flotilla.v1.${method}`, 'content-type': 'application/grpc' };
  try {
    return (await once(session.request({ ...request, ...headers }).end(Buffer.alloc(5)), 'response'))[0];
  } finally {
    session.destroy();
  }
}

async function post(path: string, body: object, extra = {}) {
  const headers = { 'content-type': 'application/json', connection: 'close', ...extra };
  return await (await fetch(base + path, { method: 'POST', headers, body: JSON.stringify(body) })).json();
}

const log = () => readFileSync(join(folder, 'log'), 'utf8');
const logged = (pattern: RegExp) => until(`${pattern} is logged`, () => pattern.test(log()), { state: log });
const from = (address: string) => ({ 'x-forwarded-for': address });

let store = await start('127.0.0.1');
after(async () => {
  await store.close();
  rmSync(folder, { recursive: true });
});
const admin = { authorization: `Bearer ${(await post('/v1/tokens', { user: 'admin', password })).token}` };

test('the plain port requires credentials for HTTP and gRPC, and accepts no peer', async () => {
  for (const path of ['/v1/streams', '/metrics']) {
    assert.equal(await statusOf(path), 401);
    assert.equal(await statusOf(path, { ...admin, host: 'events.example.com' }), 200);
  }
  assert.equal((await grpc('ClusterService/ListMembers'))['flotilla-code'], 'UNAUTHENTICATED');
  assert.equal((await grpc('ClusterService/ListMembers', admin))['grpc-status'], undefined);
  assert.equal((await grpc('PeerService/Introduce', admin))['flotilla-code'], 'PERMISSION_DENIED');
});

test('a request that reached the proxy without TLS is refused, except for health checks', async () => {
  const plain = { ...admin, 'x-forwarded-proto': 'http' };
  const statuses = await Promise.all(['/', '/v1/streams', '/livez', '/readyz'].map((path) => statusOf(path, plain)));
  assert.deepEqual(statuses, [403, 403, 200, 200]);
  assert.equal((await grpc('ClusterService/ListMembers', plain))['flotilla-code'], 'PERMISSION_DENIED');
  assert.equal(await statusOf('/v1/streams', { ...admin, 'x-forwarded-proto': 'https, http' }), 200);
});

test('the audit log has the forwarded address, except on the TLS port', async () => {
  await statusOf('/v1/streams', from('192.0.2.1'));
  await grpc('AccessService/CreateApiKey', { ...admin, ...from('192.0.2.2') });
  await grpc('AccessService/ListUsers', from('192.0.2.3'), `https://127.0.0.1:${port}`);
  await logged(/ListStreams.*"192\.0\.2\.1:/);
  await logged(/CreateApiKey.*"192\.0\.2\.2:/);
  await logged(/ListUsers.*"127\.0\.0\.1:/);
});

test("a new key's connection string names the proxy only if the request came through it", async () => {
  const urlOf = async (name: string, headers: object) =>
    (await post('/v1/keys', { name, permissions: [{ actions: ['read'] }] }, { ...admin, ...headers })).url;
  assert.match(await urlOf('public', { 'x-forwarded-host': 'a.example' }), /@a\.example:443\?discover=false$/);
  assert.match(await urlOf('direct', {}), new RegExp(`@127.0.0.1:${port}\\?ca=\\w+$`));
});

test('HTTP/2 serves only gRPC, and HTTP/1.1 works if its first bytes arrive separately', async () => {
  assert.equal((await grpc('', { ':path': '/livez', 'content-type': 'text/plain' }))[':status'], 505);
  assert.equal(await statusOf('/livez', { connection: 'upgrade', upgrade: 'h2c' }), 200);
  const socket = connect({ host: '127.0.0.1', port: httpPort, noDelay: true });
  socket.write('P');
  await statusOf('/livez');
  socket.write('UT /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
  assert.match(await text(socket), /^HTTP\/1.1 405/);
});

test('the node warns if a proxy forwards gRPC as HTTP/1.1', async () => {
  await post('/flotilla.v1.EventService/Get', {}, { 'content-type': 'application/grpc' });
  await logged(/a gRPC call arrived as HTTP/);
});

test('a node runs with an expired certificate, and exports its expiry', async () => {
  const seconds = Date.parse(new X509Certificate(expired.certificate).validTo) / 1000;
  const metrics = await (await fetch(`${base}/metrics`, { headers: admin })).text();
  assert.ok(metrics.includes(`\nflotilla_certificate_expiry_timestamp_seconds ${seconds}\n`));
});

test('after a restart, a replaced administrator stays deleted and a former proxy is not trusted', async () => {
  await post('/v1/keys', { name: 'ops', permissions: [{ actions: ['admin'] }] }, admin);
  await store.client.access.deleteUser('admin');
  await store.close();
  store = await start('127.0.0.2');
  assert.deepEqual(await store.client.access.users(), []);
  await statusOf('/v1/keys', from('192.0.2.4'));
  await logged(/ListApiKeys.*"127\.0\.0\.1:/);
  await logged(/add it to --behind-proxy/);
});
