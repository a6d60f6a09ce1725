/** A scheduled event is delivered through a copy with another name. Filters must select it by the original's name. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { textsOf, withTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';

const DELAY_MS = 60_000;

for (const [what, filter, [first, scheduled, last]] of [
  ['has no leading slash', { glob: '**/reminder' }, ['/first/reminder', 'reminder', '/last/reminder']],
  ['has another lower case in its copy', { glob: 'σ/*', ignoreCase: true }, ['σ/first', 'Σ/due', 'σ/last']],
] as const)
  test(
    `a worker that has caught up runs a scheduled job whose name ${what}`,
    withTestCluster({}, async ({ client, advanceTime }) => {
      const group = client.group('mailer', filter);
      await group.create();
      const handled: string[] = [];
      const stop = new AbortController();
      const worker = group.run(({ event }) => void handled.push(event.namespace), { signal: stop.signal });
      await client.produce({ namespace: first });
      await until('the worker has caught up', async () => (await group.info()).acknowledged === 1);
      await client.produce({ namespace: scheduled, delayMs: DELAY_MS });
      await advanceTime(DELAY_MS);
      await client.produce({ namespace: last });
      await until('nothing is left', async () => handled.includes(last) && (await group.info()).lag === 0);
      stop.abort();
      await worker;
      assert.deepEqual(handled.toSorted(), [first, scheduled, last].sort());
    }),
  );

test('a webhook that has caught up sends a scheduled event whose name has no leading slash', (context) =>
  withTestCluster({ flags: { 'webhook-allow': '127.0.0.1' } }, async ({ client, advanceTime }) => {
    const receiver = await Receiver.start();
    context.after(() => receiver.stop());
    const webhook = client.webhook('mailer');
    await webhook.create({ url: receiver.url, glob: '**/reminder' });
    const sent = () => receiver.requests.map(({ body }) => JSON.parse(body).namespace);
    await client.produce({ namespace: '/first/reminder' });
    await until('the webhook has caught up', async () => sent().length === 1 && (await webhook.info()).lag === 0);
    await client.produce({ namespace: 'reminder', delayMs: DELAY_MS });
    await advanceTime(DELAY_MS);
    await client.produce({ namespace: '/last/reminder' });
    await until('nothing is left', async () => sent().includes('/last/reminder') && (await webhook.info()).lag === 0);
    assert.deepEqual(sent().toSorted(), ['/first/reminder', '/last/reminder', 'reminder']);
  })());

/** Makes two reminders due among so many other names that a search uses the index's component keys. */
async function fill(client: FlotillaClient, advanceTime: (ms: number) => Promise<void>): Promise<void> {
  for (const namespace of ['reminder', 'mail/reminder'])
    await client.produce({ namespace, data: namespace, delayMs: DELAY_MS });
  for (let batch = 0; batch < 20; batch++)
    await client.append(
      Array.from({ length: 50 }, (_, at) => ({ namespace: `/other/${batch}/${at}`, delayMs: DELAY_MS })),
    );
  await advanceTime(DELAY_MS);
  await until('all are due', async () => (await textsOf(client.scheduled())).length === 0);
}

for (const [glob, matching, others] of [
  ['**/reminder', ['mail/reminder', 'reminder'], []],
  ['**/mail/*', ['mail/reminder'], ['reminder']],
] as const) {
  test(
    `the backlog of ${glob} has the due jobs whose names have no leading slash`,
    withTestCluster({}, async ({ client, advanceTime }) => {
      const group = client.group('mailer', { glob });
      await group.create();
      await fill(client, advanceTime);
      await until('the backlog is counted', async () => (await group.info()).backlogComplete);
      assert.equal((await group.info()).backlog, matching.length);
      const handled: string[] = [];
      for await (const delivery of group.deliveries()) {
        await delivery.acknowledge();
        if (handled.push(delivery.event.namespace) === matching.length) break;
      }
      assert.deepEqual(handled.toSorted(), matching);
    }),
  );

  test(
    `a consumer group on ${glob} counts the due jobs that retention deletes as skipped`,
    withTestCluster({}, async ({ client, advanceTime }) => {
      const group = client.group('mailer', { glob });
      await group.create();
      await fill(client, advanceTime);
      await client.setStream({ keepUnfinished: false, maxEvents: 1 });
      await advanceTime(5000);
      await until('retention has run', async () => (await client.stream()).events === 1);
      assert.equal((await group.info()).skipped, matching.length);
    }),
  );

  test(
    `an erasure of ${glob} covers the due copies of names without a leading slash`,
    withTestCluster({}, async ({ client, advanceTime }) => {
      await fill(client, advanceTime);
      await client.erase({ glob });
      const copies = await textsOf(client.read({ glob: '/$due*/**/reminder' }));
      assert.deepEqual([...copies, ...(await textsOf(client.read({ glob: '/$due:reminder' })))], others);
    }),
  );
}
