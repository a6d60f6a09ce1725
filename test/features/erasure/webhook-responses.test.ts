import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Receiver } from '../../support/clients/receiver.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { assertGone, contents, mentions, NODE_ARGS, Person, versionIsActive } from './fixture.ts';

test(
  'nothing that a receiver sent about an erased event remains in attempts, pauses, parked copies or files',
  withEmbeddedCluster({ nodes: 1, args: NODE_ARGS }, async (cluster, context) => {
    const ann = new Person();
    const { data: name } = ann.fields;
    const receiver = await Receiver.start(({ headers }) => (response) => {
      const status = Number(headers['x-status']);
      const location = status === 303 ? `/people/${name}` : `unknown:${name}`;
      response.writeHead(status, name, { location, 'retry-after': name, 'x-name': name }).end(name);
    });
    context.after(() => receiver.stop());
    const client = cluster.client();
    await versionIsActive(client);
    // The response to the second event quotes the first, and its parked copy is not erased.
    await client.append([ann.event(), { namespace: '/people/bob' }]);
    const options = { url: receiver.url, maxDeliveries: 1, maxRedirects: 1, start: 'beginning' } as const;
    const [parking, pausing] = [client.webhook('parking'), client.webhook('pausing')];
    await parking.create({ ...options, headers: { 'x-status': '303' } });
    await pausing.create({ ...options, headers: { 'x-status': '307' }, onUndeliverable: 'pause' });
    await until('both have failed', async () => (await parking.info()).parked === 2 && (await pausing.info()).paused);
    assert.ok((await parking.test()).error.includes(`/people/${name}`), 'a test is not stored, and names the target');

    await (await client.erase(ann.selector)).purged();
    const attempts = [...(await parking.attempts()), ...(await pausing.attempts())];
    assert.equal(mentions(JSON.stringify([attempts, await pausing.info(), await contents(client)]), ann), false);
    assert.deepEqual([...new Set(attempts.map(({ status }) => status))], [303, 307]);
    await assertGone(cluster.dataDir, ann.markers);
  }),
);
