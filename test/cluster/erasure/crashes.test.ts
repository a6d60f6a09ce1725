import assert from 'node:assert/strict';
import { cpSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import {
  assertGone,
  assertStored,
  contents,
  mentions,
  NODE_ARGS,
  Person,
  plantEverywhere,
} from '../../features/erasure/fixture.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

const CRASH_AT_STEP = fileURLToPath(new URL('../../support/faults/crash-at-step.cjs', import.meta.url));

test(
  'a node that is killed at any step of a purge resumes it, and keeps every other event',
  withCluster({ nodes: 1, args: NODE_ARGS }, async (cluster, context) => {
    const ann = new Person();
    const node = cluster.node(1);
    const { program } = node;
    const [saved, trigger] = [join(cluster.dataDir, '..', 'saved'), join(cluster.dataDir, '..', 'trigger')];
    await cluster.start();
    const writer = cluster.client();
    const markers = await plantEverywhere(cluster, context, [ann, new Person()], scaled(2, 24));
    const expected = (await contents(writer)).filter((each) => !mentions(each, ann));
    await node.kill('SIGTERM');
    await assertStored(cluster.dataDir, markers);
    cpSync(cluster.dataDir, saved, { recursive: true });

    let step = 0;
    for (let hasCrashed = true; hasCrashed;) {
      for (const path of [cluster.dataDir, trigger]) rmSync(path, { recursive: true, force: true });
      cpSync(saved, cluster.dataDir, { recursive: true });
      node.program = ['--require', CRASH_AT_STEP, ...program];
      node.environment = { CRASH_STEP: String(++step), CRASH_TRIGGER: trigger };
      await cluster.start();
      const client = cluster.client();
      const erasure = await client.erase(ann.selector);
      writeFileSync(trigger, '');
      const purged = join(cluster.dataDir, 'node-1', 'groups', '1', 'purged');
      await until('the node crashes or finishes', () => !node.running || existsSync(purged));
      hasCrashed = !existsSync(purged);
      await node.kill();

      node.program = program;
      await cluster.start();
      assert.deepEqual(await contents(client), expected, `step ${step}`);
      await erasure.purged();
      assert.deepEqual(await contents(client), expected, `step ${step}`);
      await client.close();
      await node.kill('SIGTERM');
      await assertGone(cluster.dataDir, markers);
    }
    context.diagnostic(`${step} steps`);
    assert.ok(step > 5, `the purge had only ${step} steps`);
  }),
);
