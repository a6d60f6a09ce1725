import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { NODE_NAME } from '../../../src/grpc-transport/index.ts';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';
import { until } from '../../support/until.ts';

test("clients get the operator's certificate, and peers get the cluster's", async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-certificate-'));
  const [certificateFile, keyFile] = [join(folder, 'own.pem'), join(folder, 'own.key')];
  const authority = new CertificateAuthority(ClusterKey.generate().authorityKey);
  const issue = (name: string): void => {
    const { certificate, key } = authority.issueIdentity(name, ['localhost']);
    writeFileSync(certificateFile, certificate);
    writeFileSync(keyFile, key);
  };
  issue('first');
  const args = ['--tls-cert', certificateFile, '--tls-key', keyFile];
  const cluster = await Cluster.plan({ isSecure: true, args });
  context.after(async () => {
    await cluster.close();
    rmSync(folder, { recursive: true });
  });
  // The cluster forms only if the nodes trust each other.
  await cluster.start();
  const node = cluster.node(1);
  const client = cluster.client({ ca: cluster.key.ca, identity: cluster.key.identity, hosts: node.address });
  const producers = new RecordedProducers((event) => client.produce(event), { workers: 1, isPaced: true });
  const tail = client.tail({ exclude: '/event' })[Symbol.asyncIterator]();
  await client.produce({ namespace: '/before' });
  assert.equal((await tail.next()).value?.namespace, '/before');

  const serialNumberForNodes = async (): Promise<string> => {
    const socket = connect({ port: node.port, host: '127.0.0.1', servername: NODE_NAME, ca: cluster.key.ca });
    await once(socket, 'secureConnect');
    const { serialNumber } = socket.getPeerCertificate();
    socket.destroy();
    return serialNumber;
  };
  const before = await serialNumberForNodes();

  /** Returns the common name that each port presents to clients. Throws if the operator's CA did not sign it. */
  const shown = async (): Promise<string[]> =>
    await Promise.all(
      ['localhost', ''].flatMap((servername) =>
        [node.port, node.port + 1000].map(async (port) => {
          const socket = connect({
            port,
            host: '127.0.0.1',
            servername,
            ca: authority.certificate,
            ALPNProtocols: ['h2', 'http/1.1'],
            checkServerIdentity: () => undefined,
          });
          await once(socket, 'secureConnect');
          const { subject } = socket.getPeerCertificate();
          socket.destroy();
          return String(subject.CN);
        }),
      ),
    );
  assert.deepEqual(await shown(), ['first', 'first', 'first', 'first']);
  const url = `https://localhost:${node.port + 1000}/livez`;
  assert.equal((await getOverTls(url, [authority.certificate], {}, 'localhost')).status, 200);

  issue('second');
  process.kill(node.pid, 'SIGHUP');
  await until('the new certificate is served', async () => (await shown()).every((name) => name === 'second'));
  assert.notEqual(await serialNumberForNodes(), before, 'the peer certificate is renewed too');
  writeFileSync(keyFile, 'no key');
  process.kill(node.pid, 'SIGHUP');
  await until('the error is logged', () => /--tls-key: .*the old one stays in use/.test(cluster.logs()));
  assert.deepEqual(await shown(), ['second', 'second', 'second', 'second']);
  await client.produce({ namespace: '/after' });
  assert.equal((await tail.next()).value?.namespace, '/after', 'no connection was dropped');
  await producers.stop();
  assert.deepEqual([...producers.refused, ...producers.unknown], []);
  producers.verify(await cluster.equalDumps());
});
