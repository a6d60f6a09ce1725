import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { withCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { releasedClient } from '../compat/release-build.ts';
import { assertRefused, killAll, launch, start } from './releases.ts';

/** Release 0.6.0. */
const OLDER = '5289e1b';
const WAY_FORWARD = /upgrade every node to 0\.7\.0 first, or stop all nodes and then start each with the new release/;

for (const isSecure of [false, true])
  test(
    `beside a running node of 0.6.0, a new node exits and changes nothing${isSecure ? ', with TLS' : ''}`,
    withCluster({ nodes: 2, isSecure }, async (cluster) => {
      await start(cluster, OLDER);
      await cluster.node(1).kill('SIGTERM');
      await assertRefused(cluster, 'current', cluster.node(1), WAY_FORWARD);
      await start(cluster, OLDER, [cluster.node(1)]);
    }),
  );

test(
  'a node of 0.6.0 is refused, and the others do no work for streams until it is upgraded',
  withCluster({}, async (cluster) => {
    const [one, two, old] = cluster.nodes;
    await start(cluster, OLDER);
    const oldClient = new (await releasedClient(OLDER))({ hosts: one.address });
    const dueMs = Date.now() + 3000;
    await oldClient.produce({ namespace: '/job', deliverAt: new Date(dueMs) });
    await oldClient.close();
    await killAll(cluster);

    await launch('current', [one, two]);
    const namesOld = async () => /Missing: actor 3 /.test(String((await one.readiness())?.reasons));
    await until('the others wait for the old node', namesOld);
    await launch(OLDER, [old]);
    await until('the old node logs its refusal', () => WAY_FORWARD.test(readFileSync(old.logPath, 'utf8')));
    await until('the event is overdue', () => Date.now() > dueMs + 1000);
    const refused = await one.http('/v1/streams/default/events');
    assert.equal(refused?.status, 503);
    assert.match(refused.text, /NOT_READY/);
    assert.match(refused.text, /Missing: actor 3 /);

    await old.kill();
    const upgradedMs = Date.now();
    await start(cluster, 'current', [old]);
    await cluster.ready();
    const client = cluster.client();
    const copy = await until(
      'the event is released',
      async () => (await Array.fromAsync(client.read({ glob: '/$due/**' })))[0],
    );
    assert.ok(copy.timestamp.getTime() >= upgradedMs, 'the schedule ran before the activation');
    assert.equal((await client.get(copy.parentId)).namespace, '/job');
  }),
);
