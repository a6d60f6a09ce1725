import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { remoteStatusOver } from '../../../src/grpc/cluster-handlers.ts';
import { ClusterUseCases } from '../../../src/service/cluster/cluster.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

test(
  'cluster status tells missing founders, slow members and dead members apart',
  withCluster({ nodes: 2, isEmbedded: true }, async (cluster, context) => {
    const [first, second] = [cluster.node(1), cluster.node(2)];
    const status = (...flags: string[]) => cluster.command(first, ['cluster', 'status', ...flags]);

    await context.test('names the nodes that a founder waits for', async () => {
      first.start();
      await until('it waits', async () => JSON.stringify((await first.readiness()) ?? '').includes(`${second.port}`));
      const [table, json] = [await status(), await status('--json')];
      assert.match(table.stdout, / yes +waiting\n$/);
      assert.equal(JSON.parse(json.stdout).length, 1);
      for (const { code, stderr } of [table, json]) {
        assert.equal(code, 0);
        assert.match(stderr, new RegExp(`^warning: .*the cluster is forming.*${second.port}`));
      }
    });
    await cluster.start();

    await context.test('the log names the stream of each election', () => {
      const log = readFileSync(first.logPath, 'utf8');
      assert.match(log, /"stream":"default".*node \d+ leads stream \\"default\\"/);
      assert.match(log, /"group":0.*node \d+ leads the cluster metadata/);
    });

    await context.test('waits for a slow member that keeps sending messages', async ({ mock }) => {
      const client = cluster.client();
      const { status: original } = ClusterUseCases.prototype;
      mock.method(ClusterUseCases.prototype, 'status', async function (caller, request) {
        const busyUntilMs = performance.now() + (request?.localOnly ? 700 : 0);
        while (performance.now() < busyUntilMs) await client.produce({ namespace: '/load' });
        return await original.call(this, caller, request);
      });
      const { nodes } = await first.clusterStatus();
      assert.deepEqual(
        nodes.map(({ reachable }) => reachable),
        [true, true],
      );
    });

    await context.test('does not call a dead member active', async () => {
      await second.kill('SIGTERM');
      const { stdout, stderr } = await status();
      assert.match(stdout, / yes +active\n.* no +unreachable\n$/);
      assert.equal(stderr, '');
    });
  }),
);

test('the status does not wait for the full timeout of a silent member', async (context) => {
  const server = createServer().listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  // The deadline of the call never passes, so only the checks can end it.
  context.mock.timers.enable({ apis: ['setInterval', 'setTimeout'] });
  const status = remoteStatusOver(undefined, () => 7)({ actor: 2, address: `127.0.0.1:${server.address().port}` });
  const [socket] = await once(server, 'connection');
  context.after(() => socket.destroy());
  context.mock.timers.tick(500);
  assert.equal(await status, undefined);
});
