import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { startFlotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

test(
  'flotilla bench runs each workload and removes its stream',
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    const node = cluster.node(1);
    const client = cluster.client();
    const streams = async () => (await client.streams()).map(({ name }) => name);

    for (const line of ['produce', 'consume --events 100', 'group', 'commands --events 200'])
      await context.test(`${line} reports figures and removes its stream`, async () => {
        const args = `bench ${line} --duration 300ms --size 1KiB --batch 3 --in-flight 2 --json`.split(' ');
        const { code, stdout, stderr } = await cluster.command(node, args);
        assert.deepEqual([code, stderr], [0, '']);
        const { perSecond, p50Ms, p99Ms, size } = JSON.parse(stdout);
        assert.ok(perSecond > 0 && p50Ms > 0 && p99Ms >= p50Ms && size === 1024, stdout);
        assert.deepEqual(await streams(), ['default']);
      });

    for (const [signal, line] of [
      ['SIGINT', 'group --rate 20'],
      ['SIGTERM', 'commands --events 100000000'],
    ])
      await context.test(`${signal} during ${line} removes the stream`, async () => {
        const running = startFlotilla(`bench ${line} --duration 1h -p ${node.port}`.split(' '));
        const temporary = cluster.client({
          stream: await until('the stream exists', async () => (await streams())[1]),
        });
        await until('the stream has events', async () => (await temporary.stream()).events > 0);
        running.kill(signal);
        assert.equal((await running.result()).code, 130, running.stderr);
        assert.deepEqual(await streams(), ['default']);
      });

    await context.test('a batch that is too large for the rate gets a warning', async () => {
      const args = 'bench produce --rate 1 --batch 500 --duration 300ms'.split(' ');
      assert.match((await cluster.command(node, args)).stderr, /--rate was exceeded/);
    });

    await context.test('a failed run removes the stream, and an existing stream is never used', async () => {
      const failed = await cluster.command(node, ['bench', 'produce', '--size', '2MiB', '--in-flight', '1']);
      assert.match(failed.stderr, /exceed this node's limit/);
      const refused = await cluster.command(node, ['bench', 'produce', '--stream', 'default']);
      assert.match(refused.stderr, /always uses a temporary stream/);
      assert.deepEqual([await streams(), (await client.stream()).events], [['default'], 0]);
    });
  }),
);
