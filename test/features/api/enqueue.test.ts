import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { z } from 'zod';
import { defineEvents } from '../../../src/client/index.js';
import { Cluster } from '../../support/processes/cluster.js';

const cluster: Cluster = await Cluster.plan({ isEmbedded: true, nodes: 2 });
after(() => cluster.close());
await cluster.start();
const client = cluster.client();
await client.group('ocr', { subtree: '/documents' }).create();

for (const node of cluster.nodes)
  test(`HTTP and the CLI enqueue jobs on node ${node.actor}`, async () => {
    const post = async (path: string, namespace: string): Promise<[number, Record<string, unknown>]> => {
      const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/default/groups/${path}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ namespace }),
      });
      return [response.status, (await response.json()) as Record<string, unknown>];
    };
    const namespace = `/documents/${node.actor}`;
    const [status, first] = await post('ocr/jobs?unique=true', namespace);
    const [againStatus, again] = await post('ocr/jobs?unique=true', namespace);
    assert.deepEqual([status, first['isDuplicate']], [201, false]);
    assert.deepEqual([againStatus, again['isDuplicate'], again['id']], [200, true, first['id']]);
    assert.deepEqual([(await post('ocr/jobs', '/other'))[0], (await post('orc/jobs', namespace))[0]], [400, 404]);

    const args = ['group', 'jobs', 'enqueue', 'ocr', '-n', namespace, '--unique', '--json'];
    assert.deepEqual(JSON.parse((await cluster.command(node, args)).stdout), { id: first['id'], isDuplicate: true });
  });

test('a typed consumer group takes only the events that it selects', async () => {
  const events = defineEvents({ '/scans/{id}': { data: z.number() }, '/texts/{id}': { data: z.string() } });
  const scans = client.typed(events).group('scans', { glob: '/scans/{id}' });
  const { id } = await scans.enqueue(events.event('/scans/{id}', { id: 1 }, 3));
  assert.equal((await scans.enqueue({ namespace: '/scans/1', data: 4 }, { unique: true })).id, id);
  // @ts-expect-error The data is wrong.
  await assert.rejects(scans.enqueue({ namespace: '/scans/2', data: 'text' }), { code: 'INVALID_ARGUMENT' });
  // @ts-expect-error The consumer group does not select it.
  await assert.rejects(scans.enqueue({ namespace: '/texts/2', data: 'text' }), { message: /does not select/ });
});
