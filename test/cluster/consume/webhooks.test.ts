/** Tests that webhooks on real nodes deliver every event in order despite target and leader failures. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { Receiver, verified } from '../../support/clients/receiver.ts';
import { outputOf } from '../../support/docs.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const ALLOWED = ['--webhook-allow', '127.0.0.1'];

/** Appends `count` events and returns their ids in order. */
async function append(client: FlotillaClient, count: number): Promise<string[]> {
  const events = Array.from({ length: count }, (_, n) => ({ namespace: `/orders/${n % 5}`, data: String(n) }));
  return (await client.append(events)).ids();
}

test(
  'a target receives every event signed and in order across leader deaths, and the attempts are listed',
  withReadyCluster({ args: ALLOWED }, async (cluster) => {
    const client = cluster.client();
    const receiver = await Receiver.start();
    const ids = await append(client, 150);
    const { secret } = await client
      .webhook('shop')
      .create({ url: receiver.url, glob: '/orders/**', start: 'beginning' });
    const kills = [30, 80];
    for (const count of kills) {
      await until(`${count} requests have arrived`, () => receiver.requests.length >= count);
      const leader = await cluster.leader();
      await leader.kill('SIGKILL');
      leader.start();
      await cluster.ready();
    }
    await until('all events have arrived', () => new Set(receiver.ids).size === ids.length, {
      state: () => `${receiver.requests.length}\n${cluster.logs()}`,
    });
    // A killed leader may not have recorded its last delivery, so each kill can repeat one event.
    const inOrder = receiver.ids.filter((id, at) => id !== receiver.ids[at - 1]);
    assert.deepEqual(inOrder, ids);
    assert.ok(receiver.requests.length <= ids.length + kills.length, `${receiver.requests.length} requests`);
    assert.equal(receiver.mostAtOnce, 1);
    for (const request of receiver.requests) verified(request, secret);
    const attempts = await until('the last attempt is recorded', async () => {
      const found = await client.webhook('shop').attempts();
      return found.length >= ids.length ? found : undefined;
    });
    assert.deepEqual([...new Set(attempts.map(({ eventId }) => eventId))].toReversed(), ids);
    assert.ok(attempts.every(({ status }) => status === 204));
    await receiver.stop();
  }),
);

test(
  'a target that fails, hangs, redirects or is down gets all events in order, and attempts are recorded',
  withReadyCluster({ nodes: 1, args: ['--webhook-allow', '127.0.0.1'] }, async (cluster) => {
    const client = cluster.client();
    const ids = await append(client, 40);
    const [failing, hanging, leading, busy, last = ''] = [ids[5], ids[11], ids[17], ids[23], ids[29]];
    const seen = new Map<string, number>();
    const receiver = await Receiver.start(({ id }) => {
      const times = (seen.get(id) ?? 0) + 1;
      seen.set(id, times);
      if (id === failing && times < 4) return 500;
      if (id === hanging && times === 1) return () => undefined;
      if (id === leading && times === 1)
        return (response) => response.writeHead(307, { location: 'http://127.0.0.2/' }).end();
      if (id === busy && times === 1) return (response) => response.writeHead(429, { 'retry-after': '1' }).end();
      return ids.indexOf(id) > ids.indexOf(last) ? 503 : 204;
    });
    const webhook = client.webhook('shop');
    const backoff = { backoffMs: 5, backoffMaxMs: 50, maxDeliveries: 1000 };
    await webhook.create({ url: receiver.url, ...backoff, timeoutMs: 300, maxRedirects: 1, start: 'beginning' });
    await until('most events have arrived', () => receiver.ids.includes(last));
    const { port } = receiver;
    await receiver.stop();
    const away = await until(
      'a connection failure is recorded',
      async () => (await webhook.attempts({ limit: 1 }))[0]?.status === 0,
    );
    assert.ok(away);
    const back = await Receiver.start(undefined, port);
    await until('all events have arrived', () => back.ids.at(-1) === ids.at(-1));

    const inOrder = [...receiver.ids, ...back.ids].filter((id, at, all) => id !== all[at - 1]);
    assert.deepEqual(inOrder, ids);
    const attempts = await until('the last attempt is recorded', async () => {
      const found = (await webhook.attempts()).toReversed();
      return found.at(-1)?.eventId === ids.at(-1) ? found : undefined;
    });
    const statusesOf = (id = ''): number[] =>
      attempts.filter(({ eventId }) => eventId === id).map(({ status }) => status);
    assert.deepEqual(statusesOf(failing), [500, 500, 500, 204]);
    assert.deepEqual(statusesOf(hanging), [0, 204]);
    assert.deepEqual(statusesOf(leading), [0, 204]);
    const [first, second] = attempts.filter(({ eventId }) => eventId === busy);
    assert.ok(Number(second?.at) - Number(first?.at) >= 1000, 'Retry-After is honored');
    const errors = attempts.filter(({ error }) => error !== '').map(({ error }) => error);
    assert.equal(errors[0], 'no answer within 300 ms');
    assert.match(errors[1] ?? '', /^the request failed after a redirect; [^\d]*$/);
    assert.match(errors.at(-1) ?? '', /ECONNREFUSED/);
    assert.equal(attempts.find(({ status }) => status === 500)?.answer, 'status 500');
    await back.stop();
  }),
);

/** The ways in which the target fails the first request for an event. */
const TARGET_FAILURES: readonly (number | ((response: ServerResponse) => void))[] = [
  500,
  () => undefined,
  (response) => response.socket?.write('HTTP/1.1 200 OK\r\nContent-'),
  (response) => response.writeHead(307, { location: 'http://127.0.0.2:1/' }).end(),
  410,
  (response) => setTimeout(() => response.writeHead(503).end(), 200),
];

test(
  'a faulty target gets all events in order while leaders are killed, each acknowledged once',
  withReadyCluster({ args: ALLOWED }, async (cluster) => {
    const client = cluster.client();
    const ids = await append(client, 2 * TARGET_FAILURES.length);
    const seen = new Set<string>();
    const receiver = await Receiver.start(({ id }) =>
      seen.has(id) ? 204 : (TARGET_FAILURES[seen.add(id).size % TARGET_FAILURES.length] ?? 0),
    );
    const webhook = client.webhook('shop');
    const { secret } = await webhook.create({
      url: receiver.url,
      backoffMs: 5,
      timeoutMs: 1000,
      maxRedirects: 1,
      start: 'beginning',
    });
    const goOnUntil = (holds: (lag: number) => boolean): Promise<boolean> =>
      until('the webhook makes progress', async () => {
        const { pausedFor, lag } = await webhook.info();
        if (pausedFor !== '') await webhook.resume();
        return holds(lag);
      });
    const kills = [2, 7];
    for (const count of kills) {
      await goOnUntil(() => seen.size >= count);
      await (await cluster.leader()).kill('SIGKILL');
      await cluster.start();
    }
    await goOnUntil((lag) => lag === 0);
    assert.deepEqual(
      receiver.ids.filter((id, at) => id !== receiver.ids[at - 1]),
      ids,
    );
    for (const request of receiver.requests) verified(request, secret);
    const attempts = (await webhook.attempts()).toReversed();
    assert.deepEqual(
      attempts.filter(({ status }) => status === 204).map(({ eventId }) => eventId),
      ids,
    );
    // Only an attempt that was in flight on a killed leader goes unrecorded.
    assert.ok(attempts.length >= receiver.requests.length - kills.length, `${attempts.length} attempts`);
    await receiver.stop();
  }),
);

test(
  'an undeliverable event is parked or pauses the webhook, and 410 Gone pauses it too',
  withReadyCluster({ nodes: 1, args: ALLOWED }, async (cluster) => {
    const client = cluster.client();
    const ids = await append(client, 9);
    let wrong: readonly (readonly [id: string | undefined, status: number])[] = [
      [ids[2], 400],
      [ids[6], 410],
    ];
    const receiver = await Receiver.start(({ id }) => wrong.find(([each]) => each === id)?.[1] ?? 200);
    const webhook = client.webhook('shop');
    const paused = () =>
      until('the webhook is paused', async () => {
        const { pausedFor } = await webhook.info();
        return pausedFor === '' ? undefined : pausedFor;
      });
    await webhook.create({ url: receiver.url, backoffMs: 5, maxDeliveries: 3, start: 'beginning' });
    assert.equal(await paused(), `the target returned 410 Gone for event ${ids[6]}`);
    const came = [...ids.slice(0, 2), ids[2], ids[2], ...ids.slice(2, 7)];
    assert.deepEqual(receiver.ids, came);
    const { value: parked } = await client.group('shop').parked().next();
    assert.deepEqual([parked?.event.id, parked?.attempts], [ids[2], 3]);
    assert.equal(parked?.reason, 'not delivered in 3 attempts; last error: status 400');

    wrong = [[ids[7], 503]];
    await webhook.set({ onUndeliverable: 'pause' });
    assert.notEqual((await webhook.info()).pausedFor, '', 'changing a setting does not resume the webhook');
    await webhook.resume();
    assert.equal(await paused(), `event ${ids[7]} was not delivered in 3 attempts; last error: status 503`);
    wrong = [[ids[7], 503]];
    await webhook.resume();
    await until('the event has used all attempts again', () => receiver.ids.filter((id) => id === ids[7]).length === 6);
    await paused();
    wrong = [];
    await client.group('shop').replayParked();
    await webhook.resume();
    await until('all events have arrived', () => receiver.ids.includes(ids[8] ?? '') && receiver.ids.at(-1) !== ids[7]);
    await until('no event is parked', async () => (await webhook.info()).parked === 0);
    assert.equal(receiver.ids.filter((id) => id === ids[2]).length, 4, 'the parked event was sent once more');
    assert.equal(receiver.mostAtOnce, 1);
    await receiver.stop();
  }),
);

test(
  'an in-flight delivery completes and is not repeated when the webhook is changed or paused',
  withReadyCluster({ nodes: 1, args: ALLOWED }, async (cluster) => {
    const client = cluster.client();
    const ids = await append(client, 3);
    const held: (() => void)[] = [];
    const receiver = await Receiver.start(() => new Promise((resolve) => held.push(() => resolve(200))));
    const webhook = client.webhook('shop');
    const created = await Promise.allSettled(
      [1, 2, 3].map(() => webhook.create({ url: receiver.url, start: 'beginning' })),
    );
    const secrets = created.flatMap((each) => (each.status === 'fulfilled' ? each.value.secret : []));
    assert.equal(secrets.length, 1, 'only one concurrent create succeeds and returns a secret');
    const answer = async (count: number): Promise<void> => {
      await until(`${count} requests have arrived`, () => held.length === count);
      held[count - 1]?.();
    };
    await until('the first request has arrived', () => held.length === 1);
    await webhook.set({ timeoutMs: 9000 });
    await answer(1);
    await until('the second request has arrived', () => held.length === 2);
    await webhook.pause();
    await answer(2);
    await until('the attempt is recorded', async () => (await webhook.attempts()).length === 2);
    await webhook.resume();
    await answer(3);
    await until('the webhook has caught up', async () => (await webhook.info()).lag === 0);
    assert.deepEqual(receiver.ids, ids);
    assert.equal(receiver.mostAtOnce, 1);
    for (const request of receiver.requests) verified(request, secrets[0] ?? '');
    await receiver.stop();
  }),
);

test(
  'the CLI creates, shows, tests and changes webhooks, and rotates their secrets',
  withReadyCluster({ nodes: 1, args: ALLOWED }, async (cluster) => {
    const client = cluster.client();
    const command = (...args: string[]) => flotilla(['-H', cluster.node(1).address, 'webhook', ...args]);
    const run = async (...args: string[]) => {
      const { code, stdout, stderr } = await command(...args);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    const receiver = await Receiver.start();
    const [, secret = ''] = /^secret +(whsec_\S+)\n/.exec(await run('create', 'shop', receiver.url, '-n', '/a')) ?? [];
    assert.match(await run('show', 'SHOP'), /^state +running\nfilter +-n '?\/a'?\norder +all\n/m);
    assert.match(await run('test', 'shop'), / {2}test-\S+ {2}1 {2}204 {2}\d+ ms\n$/);
    const [test] = receiver.requests;
    assert.ok(test !== undefined);
    assert.deepEqual(Object.keys(verified(test, secret) as object), ['id', 'namespace', 'timestamp', 'type', 'data']);

    const next = (await run('rotate-secret', 'shop')).trimEnd();
    await client.produce({ namespace: '/a', data: 'signed with both' });
    const both = await until('the request has arrived', () => receiver.requests[1]);
    for (const each of [secret, next]) verified(both, each);
    const last = (await run('rotate-secret', 'shop', '--overlap', '0')).trimEnd();
    await client.produce({ namespace: '/a', data: 'signed with one' });
    const one = await until('the request has arrived', () => receiver.requests[2]);
    verified(one, last);
    for (const each of [secret, next]) assert.throws(() => verified(one, each), /No matching signature/);

    const elsewhere = await Receiver.start(() => 500);
    await run('set', 'shop', '--url', elsewhere.url, '--backoff', '5ms', '--order', 'none');
    await client.produce({ namespace: '/a', data: 'elsewhere' });
    await until('the retry has arrived', () => elsewhere.requests.length >= 2);
    assert.match(
      await run('attempts', 'shop', '-l', '1'),
      /^\S+Z {2}0*300001 {2}\d+ {2}500 {2}\d+ ms {2}status 500\n$/,
    );
    assert.match(await run('pause', 'shop'), /^state +paused: requested by an operator$/m);
    const failed = await command('test', 'shop');
    assert.deepEqual(
      [failed.code, failed.stderr],
      [1, 'error: the target of webhook shop did not accept the test event\n'],
    );
    assert.match(await run('list'), /^WEBHOOK +STATE +LAG +DELIVERED +PARKED +URL\nshop +paused +1 +2 +0 +http/);

    const taken = await command('create', 'shop', receiver.url);
    assert.match(taken.stderr, /a webhook or consumer group "shop" already exists.* \(ALREADY_EXISTS\)/);
    const wrong = await command('create', 'other', 'ftp://127.0.0.1:1');
    assert.match(wrong.stderr, /^error: url: must be an http or https URL/);
    // A webhook's consumer group cannot be consumed or configured through the group API.
    await assert.rejects(client.group('shop').deliveries().next(), {
      code: 'INVALID_ARGUMENT',
      message: /is a webhook/,
    });
    await assert.rejects(client.group('shop').set({ order: 'all' }), { code: 'INVALID_ARGUMENT' });
    for (const [call, body] of Object.entries({ pull: {}, ack: { acknowledge: [1] } })) {
      const url = `http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/groups/shop/${call}`;
      const headers = { 'content-type': 'application/json' };
      const refused = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) });
      assert.match(await refused.text(), /is a webhook/);
    }
    assert.equal(await run('delete', 'shop'), 'Deleted webhook shop\n');
    assert.equal(await run('list', '--json'), '[]\n');
  }),
);

test(
  'the example in docs/guides/webhooks.md runs as documented',
  withReadyCluster({ nodes: 1, args: ALLOWED }, async (cluster) => {
    assert.equal(
      await outputOf('guides/webhooks.md', 'createServer', cluster.node(1)),
      '/orders/7 placed\n/orders/7 paid\n',
    );
  }),
);
