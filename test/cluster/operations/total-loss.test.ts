import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { test } from 'node:test';
import { untilBackedUp } from '../../features/backup/fixture.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { S3_SERVERS, startS3 } from '../../support/s3-servers.ts';
import { until } from '../../support/until.ts';

async function succeeds(args: string[], env = {}): Promise<string> {
  const { code, stdout, stderr } = await flotilla(args, { env });
  assert.equal(code, 0, stdout + stderr);
  return stdout.trim();
}

for (const kind of S3_SERVERS)
  test(`after all nodes are destroyed under load, two commands restore the cluster from ${kind}`, async (context) => {
    const { url, env, stop } = await startS3(kind);
    context.after(stop);
    const key = ['--backup-key', await succeeds(['keygen', '--backup'])];
    const args = ['--backup-url', url, '--backup-interval', '300ms', ...key];
    await withCluster({ args, isSecure: true }, async (cluster) => {
      for (const node of cluster.nodes) node.environment = env;
      await cluster.start();
      const first = cluster.node(1);
      const admin = ['-H', first.address, '--cluster-key', cluster.key.path];
      const apiKey = await succeeds(['key', 'create', 'shop', '--allow', 'admin', ...admin]);
      const access = { apiKey, ca: cluster.key.ca };
      const client = cluster.client(access);
      await client.createStream('orders');
      const destroyed = new AbortController();
      const loads = ['default', 'orders'].map(async (stream) => {
        const producer = cluster.client({ stream, ...access });
        try {
          for (let number = 1; ; number++)
            await producer.append([{ namespace: '/n', data: { number } }], { signal: destroyed.signal });
        } catch (error) {
          if (!destroyed.signal.aborted) throw error;
        }
      });
      const uploadedPast = (counters: number[]) =>
        until('more events are uploaded', async () => {
          const reached = (await client.backupStatus()).streams.map(({ lastCounter }) => lastCounter);
          return counters.every((counter, at) => reached[at] > counter + 50) && reached;
        });
      await uploadedPast([0, 0]);
      await cluster.nodes.find((node) => readFileSync(node.logPath, 'utf8').includes('this node uploads')).kill();
      const promised = await uploadedPast(await uploadedPast(await uploadedPast([0, 0])));
      await Promise.all(cluster.running.map((node) => node.kill()));
      destroyed.abort();
      await Promise.all(loads);
      rmSync(cluster.dataDir, { recursive: true });

      await succeeds(['restore', url, ...key, '--replace', '-d', cluster.dataDir, '-A', '1'], env);
      first.port = await freePort();
      first.start();
      await cluster.ready();
      const restored = (stream: string) => cluster.client({ hosts: [first.address], stream, ...access });
      for (const [at, stream] of ['default', 'orders'].entries()) {
        let count = 0;
        for await (const event of restored(stream).read()) assert.equal(event.json().number, ++count);
        assert.ok(count >= promised[at], `${stream} has ${count} of ${promised[at]} events`);
      }
      await restored('orders').produce({ namespace: '/after' });
      await untilBackedUp(restored('default'));
      await succeeds(['restore', url, ...key, '--verify-only'], env);
    })(context);
  });
