/** Tests a secured cluster against third-party tools and network eavesdroppers. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, createServer, connect as dial } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import { proto } from '../../../src/codecs/index.ts';
import { NODE_NAME, RpcClient } from '../../../src/grpc-transport/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { append, newEvent } from '../../support/processes/cluster-node.ts';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { channelWith } from '../../support/processes/secure-cluster.ts';

async function handshake(options: ConnectionOptions): Promise<void> {
  const socket = connect({ host: '127.0.0.1', ...options });
  await once(socket, 'secureConnect').finally(() => socket.destroy());
}

test(
  'the gRPC and HTTP ports of a secured node',
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster, context) => {
    const node = cluster.node(1);
    const { ca, identity } = cluster.key;

    await context.test('accept only TLS 1.2 and 1.3 with authenticated encryption', async () => {
      for (const port of [node.port, node.port + 1000])
        for (const servername of [NODE_NAME, 'localhost']) {
          const to = { port, servername, ca };
          await handshake({ ...to, minVersion: 'TLSv1.3' });
          await handshake({ ...to, maxVersion: 'TLSv1.2' });
          const old = handshake({ ...to, minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'ALL@SECLEVEL=0' });
          await assert.rejects(old, { code: 'ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION' });
          const weak = handshake({ ...to, maxVersion: 'TLSv1.2', ciphers: 'ALL:!AESGCM:!CHACHA20' });
          await assert.rejects(weak, { code: /ALERT_HANDSHAKE_FAILURE/ });
        }
    });

    await context.test('ignore a replay of a recorded session', async () => {
      const recorded: Buffer[] = [];
      const tap = createServer((socket) => {
        const onward = dial(node.port, '127.0.0.1').on('error', () => socket.destroy());
        socket.on('data', (bytes) => recorded.push(bytes)).on('error', () => onward.destroy());
        socket.pipe(onward).pipe(socket);
      });
      await once(tap.listen(0, '127.0.0.1'), 'listening');
      const address = `127.0.0.1:${(tap.address() as AddressInfo).port}`;
      const client = new RpcClient(proto.EventServiceDefinition, address, { security: channelWith(node.keys) });
      await append(client, [newEvent({ namespace: '/recorded' })]);
      client.close();
      tap.close();
      const session = Buffer.concat(recorded);
      assert.equal(session.includes('/recorded'), false);
      const replay = dial(node.port, '127.0.0.1').resume();
      await new Promise((resolve) => replay.on('error', resolve).on('close', resolve).write(session));
      assert.equal((await node.dump(proto.Consistency.CONFIRMED)).length, 1);
    });

    await context.test('buf curl needs a valid API key to append or read', async () => {
      const file = join(cluster.dataDir, '..', 'ca.pem');
      writeFileSync(file, ca);
      const permission = { actions: ['append', 'read'] } as const;
      const { secret } = await cluster.client({ ca, identity }).access.createKey('buf', [permission]);
      const call = async (method: string, request: object, apiKey = secret): Promise<string> => {
        const header = `authorization: Bearer ${apiKey}`;
        const { stdout, stderr } = await new CommandProcess(process.execPath, [
          join(ROOT, 'node_modules/@bufbuild/buf/bin/buf'),
          ...[
            'curl',
            '--protocol',
            'grpc',
            '--cacert',
            file,
            '--reflect-header',
            `authorization: Bearer ${secret}`,
            '-H',
            header,
          ],
          ...['-d', JSON.stringify(request), `https://${node.address}/flotilla.v1.EventService/${method}`],
        ]).result();
        return stdout + stderr;
      };
      assert.match(await call('Append', { events: [{ namespace: '/buf' }] }), /"firstId"/);
      assert.match(await call('Read', {}), /"namespace":\s*"\/buf"/);
      assert.match(await call('Read', {}, 'wrong'), /the API key is unknown/);
    });
  }),
);
