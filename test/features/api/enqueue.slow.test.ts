import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { z } from 'zod';
import { defineEvents } from '../../../src/client/index.ts';
import { startWorker } from '../../cluster/workers/jobs.ts';
import { Cluster } from '../../support/processes/cluster.ts';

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

const enqueue = (line: string) => cluster.command(cluster.node(2), `group jobs enqueue ${line}`.split(' '));

test('the CLI schedules a job, and a wait that times out leaves it scheduled', async () => {
  for (const [at, flag] of ['--delay 1h', '--deliver-at 2100-01-01T00:00:00Z'].entries()) {
    const { code, stdout, stderr } = await enqueue(`ocr -n /documents/later-${at} ${flag}`);
    assert.equal(code, 0, stderr);
    const waited = await enqueue(`ocr -n /documents/later-${at} --unique --wait 50ms`);
    assert.deepEqual([waited.code, waited.stdout], [4, '']);
    assert.match(waited.stderr, new RegExp(`waiting for ${stdout}.*may still run`));
    assert.equal((await client.group('ocr').job(stdout.trim())).state, 'scheduled');
  }
});

test('--wait prints the response of each job, and fails with the reason of a parked one', async (context) => {
  const group = client.group('upper', { subtree: '/words' });
  await group.create();
  const stop = startWorker(group, (job) => {
    const text = job.event.text();
    return text === 'bad' ? job.park('unreadable') : job.respond([{ namespace: '/upper', data: text.toUpperCase() }]);
  });
  context.after(stop);
  const { code, stdout, stderr } = await enqueue('upper -n /words/1 -d a -d b --wait 1m --json');
  assert.equal(code, 0, stderr);
  const responses = stdout.trim().split('\n');
  assert.deepEqual(
    responses.map((line) => JSON.parse(line).data),
    ['A', 'B'],
  );
  const parked = await enqueue('upper -n /words/2 -d bad --unique --wait 1m');
  assert.deepEqual([parked.code, parked.stdout], [1, '']);
  assert.match(parked.stderr, /was parked: unreadable \(JOB_PARKED\)/);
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

  const text = events.event('/texts/{id}', { id: 2 }, 'text');
  // @ts-expect-error The consumer group does not select it.
  await assert.rejects(scans.enqueue(text), { message: /does not select/ });
  const both = [events.event('/scans/{id}', { id: 2 }, 3)];
  assert.equal((await scans.enqueue(both)).count, 1);
  // @ts-expect-error The consumer group does not select the second one.
  await assert.rejects(scans.enqueue([events.event('/scans/{id}', { id: 3 }, 3), text]), { message: /^events\[1]/ });
  both.push(text);
  assert.equal((await client.typed(events).group('all').enqueue(both)).count, 2);
});
