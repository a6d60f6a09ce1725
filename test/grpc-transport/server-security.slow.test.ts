import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { connect as connectPlain } from 'node:net';
import { type TestContext, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { LIMITS, unrestricted } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import {
  channelSecurity,
  type Identity,
  NODE_NAME,
  RpcClient,
  renewChannelSecurity,
} from '../../src/grpc-transport/index.ts';
import { ServerCertificates, type ServerSecurity, whenExpired } from '../../src/grpc-transport/server.ts';
import { CertificateAuthority, ClusterKey } from '../../src/security/index.ts';
import { until } from '../support/until.ts';
import { startFixture } from './rpc-fixture.ts';

const newAuthority = (): CertificateAuthority => new CertificateAuthority(ClusterKey.generate().authorityKey);

interface SecuredServer {
  readonly port: number;
  /** Returns whether the server treats the caller as having the cluster key, on a new and on a resumed session. */
  believes(identity?: Identity): Promise<boolean[]>;
}

async function startServer(context: TestContext, authority: CertificateAuthority): Promise<SecuredServer> {
  const believed: boolean[] = [];
  const { address } = await startFixture(
    context,
    {},
    {
      security: {
        certificates: new ServerCertificates([authority.certificate], authority.issueIdentity('a node', [])),
        authenticate: ({ hasClusterKey }) => {
          believed.push(hasClusterKey);
          return unrestricted('a test');
        },
      },
    },
  );
  const port = Number(address.split(':')[1]);
  const options = { host: '127.0.0.1', port, ca: authority.certificate, servername: NODE_NAME, ALPNProtocols: ['h2'] };
  const callOnce = async (identity: Identity | undefined, session?: Buffer): Promise<Buffer | undefined> => {
    const socket = connectTls({ ...options, session, cert: identity?.certificate, key: identity?.key });
    let ticket: Buffer | undefined;
    socket.on('session', (made) => {
      ticket = made;
    });
    const client = connect(`https://${address}`, { createConnection: () => socket });
    const call = client.request({ ':method': 'POST', ':path': '/grpc.health.v1.Health/Check' });
    await once(call.resume().end(Buffer.alloc(5)), 'close');
    assert.equal(socket.isSessionReused(), session !== undefined);
    client.destroy();
    return ticket;
  };
  const believes = async (identity?: Identity): Promise<boolean[]> => {
    await callOnce(identity, await callOnce(identity));
    return believed.splice(0);
  };
  return { port, believes };
}

test('a resumed TLS session has the same privileges as the original one', async (context) => {
  const authority = newAuthority();
  const server = await startServer(context, authority);
  assert.deepEqual(await server.believes(), [false, false]);
  assert.deepEqual(await server.believes(newAuthority().issueIdentity('a stranger', [])), [false, false]);
  assert.deepEqual(await server.believes(authority.issueIdentity('a node', [])), [true, true]);
});

test('a call ends when its token expires by the wall clock, even if the clock jumps', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  let nowMs = 0;
  context.mock.method(Date, 'now', () => nowMs);
  const pass = (ms: number): void => context.mock.timers.tick(ms);
  let ended = 0;
  const begin = (expiresMs: number) => whenExpired({ ...unrestricted('a test'), expiresMs }, () => ended++);
  begin(1000);
  begin(1000)();
  pass(1000);
  assert.equal(ended, 0, 'the clock was set back');
  nowMs = 1000;
  pass(1000);
  assert.equal(ended, 1);
  begin(2 ** 30);
  nowMs = 2 ** 30;
  pass(LIMITS.expiryCheckMs);
  assert.equal(ended, 2, 'the clock was set forward');
});

test('server and client certificates can be replaced without a restart', async (context) => {
  const authority = newAuthority();
  const authorities = [authority.certificate];
  const [expired, identity] = [new Date('2020-01-01'), new Date()].map((now) =>
    authority.issueIdentity('a node', [], now),
  );
  assert.ok(expired !== undefined && identity !== undefined);
  const certificates = new ServerCertificates(authorities, expired);
  const believed: boolean[] = [];
  const authenticate: ServerSecurity['authenticate'] = ({ hasClusterKey }) => {
    believed.push(hasClusterKey);
    return unrestricted('a test');
  };
  const { address } = await startFixture(context, {}, { security: { certificates, authenticate } });
  const security = channelSecurity({ authorities, identity: expired });
  const ask = async (): Promise<unknown> => {
    const client = new RpcClient(proto.ClusterServiceDefinition, address, { security });
    return await client.unary('listMembers', {}, { timeoutMs: 5_000 }).finally(() => client.close());
  };
  await assert.rejects(ask(), { code: 'UNREACHABLE', message: /expired/ });
  certificates.replace(identity);
  await ask();
  renewChannelSecurity(security, { authorities, identity });
  await ask();
  assert.deepEqual(believed, [false, true]);
});

test('stalled TLS handshakes are limited and do not block other callers', async (context) => {
  const { port, believes } = await startServer(context, newAuthority());
  const surplus = 20;
  const silent = Array.from({ length: LIMITS.tlsHandshakes + surplus }, () => connectPlain(port, '127.0.0.1'));
  let closed = 0;
  for (const socket of silent) socket.once('close', () => closed++);
  await until('the oldest connections are closed', () => closed === surplus);
  assert.deepEqual(await believes(), [false, false]);
  for (const socket of silent) socket.destroy();
});
