import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { withReadyCluster } from '../../support/processes/cluster.js';
import { CommandProcess, ROOT } from '../../support/processes/command-process.js';
import { toArray } from '../../support/to-array.js';
import { reaches } from './jobs.js';

test(
  "the Python worker extends, responds once, follows a cancellation, survives its leader's death and stops cleanly",
  withReadyCluster({}, async (cluster, context) => {
    const client = cluster.client();
    const group = client.group('word-count');
    const leader = await cluster.leader();
    const urls = [leader, ...(await cluster.followers())].map(({ port }) => `http://127.0.0.1:${port + 1000}`);
    const env = { FLOTILLA_URLS: urls.join(), ACK_TIMEOUT_MS: '3000' };
    const script = join(ROOT, 'cluster-examples/python-worker/worker.py');
    const worker = new CommandProcess(process.env['PYTHON'] ?? '/usr/bin/python3', [script], { env });
    context.after(() => worker.kill('SIGKILL'));
    const submit = async (name: string, data: object): Promise<string> => {
      const { id } = await client.produce({ namespace: `/documents/${name}`, data: { text: 'one two', ...data } });
      await worker.waitForOutput(new RegExp(`started /documents/${name}\\n`));
      return id;
    };

    const slow = await submit('slow', { seconds: 5 });
    await reaches(group, { acknowledged: 1, redelivered: 0 });
    assert.equal(await group.cancel(await submit('cancelled', { seconds: 600 })), 'cancelled');
    await worker.waitForOutput(/abandoned \/documents\/cancelled/);
    const invalid = await submit('invalid', { text: null });
    await worker.waitForOutput(/failed \/documents\/invalid: AttributeError/);
    await group.cancel(invalid);

    const interrupted = await submit('interrupted', { seconds: 2 });
    await leader.kill();
    await reaches(group, { acknowledged: 2 });
    const last = await submit('last', { seconds: 1 });
    worker.kill('SIGTERM');
    const { code, stdout, stderr } = await worker.result();
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(stdout, new RegExp(`^${urls[0]} failed: .+$`, 'm'));
    const results = await toArray(client.read({ glob: '/documents/*/counted', consistency: 'confirmed' }));
    assert.deepEqual(
      results.map((event) => [event.parentId, event.value()]),
      [slow, interrupted, last].map((id) => [id, { words: 2 }]),
    );
  }),
);
