import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { reaches } from './jobs.ts';

function startWorker(context: TestContext, env: Record<string, string>): CommandProcess {
  const script = join(ROOT, 'cluster-examples/python-worker/worker.py');
  const worker = new CommandProcess(process.env['PYTHON'] ?? '/usr/bin/python3', [script], { env });
  context.after(() => worker.kill('SIGKILL'));
  return worker;
}

test("the Python worker outlasts a proxy's pages and passing failures, but not a wrong key", async (context) => {
  const problem = (code: string): string => JSON.stringify({ code, detail: 'why' });
  const responses: [number, string][] = [
    [404, '<h1>no backend</h1>'],
    [403, '{"message":"blocked"}'],
    [200, '<h1>maintenance</h1>'],
    [408, ''],
    [499, problem('CANCELLED')],
    [503, problem('NO_LEADER')],
    [401, problem('UNAUTHENTICATED')],
  ];
  const proxy = createServer((request, response) => {
    const [status, body] = responses.shift() ?? [500, ''];
    request.resume().on('end', () => response.writeHead(status).end(body));
  });
  context.after(() => proxy.close());
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const env = { FLOTILLA_URLS: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` };
  const { code, stderr } = await startWorker(context, env).result();
  assert.deepEqual([code, responses], [1, []]);
  assert.match(stderr, /why \(UNAUTHENTICATED\)/);
});

test(
  "the Python worker extends, responds once, follows a cancellation, survives its leader's death and stops cleanly",
  withReadyCluster({}, async (cluster, context) => {
    const client = cluster.client();
    const group = client.group('word-count');
    const leader = await cluster.leader();
    const urls = [leader, ...(await cluster.followers())].map(({ port }) => `http://127.0.0.1:${port + 1000}`);
    const env = { FLOTILLA_URLS: urls.join(), ACK_TIMEOUT_MS: '3000' };
    const worker = startWorker(context, env);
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

    await client.setStream({ schemas: { '/documents/*/counted': { properties: { words: { minimum: 1 } } } } });
    const empty = await submit('empty', { text: '' });
    await until('the refusal is the reason of the failure', async () =>
      /SCHEMA_VIOLATION/.test(JSON.stringify(await group.job(empty))),
    );
    await group.cancel(empty);

    const interrupted = await submit('interrupted', { seconds: 2 });
    await leader.kill();
    await reaches(group, { acknowledged: 2 });
    const last = await submit('last', { seconds: 1 });
    worker.kill('SIGTERM');
    const { code, stdout, stderr } = await worker.result();
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(stdout, new RegExp(`^${urls[0]} failed: .+$`, 'm'));
    const results = await Array.fromAsync(client.read({ glob: '/documents/*/counted', consistency: 'confirmed' }));
    assert.deepEqual(
      results.map((event) => [event.parentId, event.value()]),
      [slow, interrupted, last].map((id) => [id, { words: 2 }]),
    );
  }),
);
