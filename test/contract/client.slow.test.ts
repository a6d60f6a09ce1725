/** Runs the client contract over every transport. Each test gets a new stream. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { open, type Store } from '../../src/node/index.ts';
import { createTestCluster } from '../../src/testing/index.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { CLIENT_CONTRACT } from './client-contract.ts';

type Target = Pick<Store, 'connect' | 'close'>;

const flags = { 'webhook-allow': '127.0.0.1' };

const TARGETS: Record<string, () => Promise<Target>> = {
  'a network cluster': async () => {
    const cluster = await Cluster.plan({ isEmbedded: true, nodes: 3, args: ['--webhook-allow', '127.0.0.1'] });
    await cluster.start();
    return { connect: (options) => cluster.client(options), close: () => cluster.close() };
  },
  'an embedded store': async () => {
    const dataDir = mkdtempSync(join(tmpdir(), 'flotilla-contract-'));
    const { connect, close } = await open({ dataDir, flags });
    return { connect, close: () => close().then(() => rmSync(dataDir, { recursive: true })) };
  },
  'a test cluster of one node': () => createTestCluster({ flags }),
  'a test cluster of three nodes': () => createTestCluster({ nodes: 3, flags }),
};

for (const [name, start] of Object.entries(TARGETS)) {
  describe(`the client of ${name}`, () => {
    let target: Target;
    before(async () => {
      target = await start();
    });
    after(() => target.close());
    for (const [index, [title, body]] of Object.entries(CLIENT_CONTRACT).entries()) {
      test(title, async () => {
        const stream = `contract-${index}`;
        await using client = target.connect({ stream });
        await client.createStream(stream);
        await body(client, (options) => target.connect({ stream, ...options }));
      });
    }
  });
}
