import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { textsOf } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

test(
  'export and import, and backup and restore, copy a stream',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const run = async (...args: string[]): Promise<void> => {
      const { code, stderr } = await cluster.command(cluster.node(1), args);
      assert.equal(code, 0, stderr);
    };
    const [file, backup] = [join(dirname(cluster.dataDir), 'events.jsonl'), join(dirname(cluster.dataDir), 'backup')];
    const client = cluster.client();
    const texts = ['one', 'two', 'three'];
    await client.append(texts.map((data) => ({ namespace: '/a', data })));
    await run('backup', backup);
    await run('restore', backup, '--into', 'restored');
    await client.createStream('imported');
    await run('export', '-o', file);
    await run('import', file, '--stream', 'imported');
    for (const stream of ['restored', 'imported'])
      assert.deepEqual(await textsOf(cluster.client({ stream }).read()), texts, stream);
  }),
);
