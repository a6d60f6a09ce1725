/** Tests that parked events are replayed exactly once despite leader failures. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { FlotillaError } from '../../../src/base/index.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { callCli } from '../../support/processes/in-process-cli.ts';
import { until } from '../../support/until.ts';

const pristine = 'the commands take and print literal ids';
const EVENTS = 400;

test(
  'parked events are replayed exactly once, even if the leader dies during the replay',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    const client = cluster.connect();
    await client.append(
      Array.from({ length: EVENTS }, (_, n) => ({ namespace: `/orders/${n % 20}`, type: 'order', data: String(n) })),
    );
    const group = client.group('billing', { glob: '/orders/*' });
    await group.create();
    const stop = new AbortController();
    const done: string[] = [];
    let isBroken = true;
    const member = cluster
      .connect()
      .group('billing')
      .run(
        async (delivery) => {
          if (isBroken) return await delivery.park('the till is broken');
          await delivery.respond([{ namespace: '/invoices', data: delivery.event.text() }]);
          done.push(delivery.event.id);
        },
        { signal: stop.signal, concurrency: 50, onFailure: () => undefined },
      );
    await until('all events are parked', async () => (await group.info()).parked === EVENTS);
    isBroken = false;

    // Replays 100 events at a time while successive leaders are killed.
    let [replayed, kills, unknown] = [0, 0, 0];
    while ((await group.info()).parked > 0) {
      const replay = group.replayParked({ limit: 100 }).catch((error: unknown) => {
        assert.ok(error instanceof FlotillaError && error.uncertain, String(error));
        unknown++;
        return 0;
      });
      if (kills < 2) {
        kills++;
        // The leader dies with the request in flight.
        for (let turn = 0; turn < 10 * kills; turn++) await setImmediate();
        await cluster.restart(cluster.leader() ?? 0);
      }
      replayed += await replay;
    }
    assert.ok(replayed >= EVENTS - 100 * unknown);
    await until('all events have a response', async () => {
      const { lag, inFlight, acknowledged } = await group.info();
      return inFlight === 0 && lag <= 2 * EVENTS && acknowledged === EVENTS;
    });
    stop.abort();
    await member;
    const answered: string[] = [];
    for await (const { parentId = '' } of client.read({ glob: '/invoices' })) answered.push(parentId);
    assert.equal(answered.length, EVENTS, 'each event has one response');
    assert.equal(new Set(answered).size, EVENTS);
    assert.equal((await group.info()).parked, 0);
  }),
);

test(
  'the CLI lists, replays and drops parked events, changes a group and shows its consumers',
  withEmbeddedCluster({ nodes: 1, pristine }, async (cluster) => {
    const client = cluster.client();
    await client.append([
      { namespace: '/orders/1', data: 'one' },
      { namespace: '/refunds/1', data: 'two' },
      { namespace: '/orders/2', data: 'three' },
    ]);
    const run = async (...args: string[]) => {
      const result = await callCli(['-H', cluster.node(1).address, ...args]);
      assert.equal(result.code, 0, result.stderr);
      return result.stdout;
    };
    await run('group', 'create', 'work', '--order', 'all', '--start', 'beginning');
    const stop = new AbortController();
    const member = client.group('work').run((delivery) => delivery.park('no such thing'), { signal: stop.signal });
    await until('all events are parked', async () => (await client.group('work').info()).parked === 3);
    assert.match(
      await run('group', 'show', 'work'),
      /^group +work\nfilter +-n '.*'\norder +all\n(.*\n)+parked +3\n(.*\n)+\nMEMBER +IN FLIGHT\n127\.0\.0\.1:\d+ +0\n$/,
    );
    stop.abort();
    await member;

    assert.match(
      await run('group', 'parked', 'list', 'work', '--glob', '/orders/*'),
      /^0{19}100001 {2}\S+Z {2}1 {2}\/orders\/1 {2}no such thing\n0{19}300001 .*\n$/,
    );
    const [first] = (await run('group', 'parked', 'list', 'work', '--limit', '1', '--json')).split('\n');
    const { id, namespace, data, attempts, reason } = JSON.parse(first ?? '');
    assert.deepEqual(
      { id, namespace, data, attempts, reason },
      { id: '0000000000000000000100001', namespace: '/orders/1', data: 'one', attempts: 1, reason: 'no such thing' },
    );
    const dryRun = await run('group', 'parked', 'replay', 'work', '--glob', '/orders/*', '--dry-run');
    assert.equal(dryRun, 'Would replay 2 events of group work\n');
    assert.equal(
      await run('group', 'parked', 'replay', 'work', '--glob', '/orders/*'),
      'Replayed 2 events of group work\n',
    );
    assert.equal(await run('group', 'parked', 'drop', 'work'), 'Dropped 1 event of group work\n');
    assert.equal(await run('group', 'parked', 'list', 'work'), '');
    assert.match(await run('consume', '-g', 'work'), /\/orders\/1\none\n\n.*\n.*\/orders\/2\nthree\n$/);

    assert.match(
      await run('group', 'set', 'work', '--ack-timeout', '2m'),
      /order +all\n(.*\n)+ack timeout +120000 ms\n/,
    );
    assert.match(await run('group', 'reset', 'work', '--to', '1h'), /lag +[1-9]/);
    assert.match(await run('group', 'reset', 'work', '--to', '3.1', '--json'), /"lag": 3,/);
    const began = await run('consume', '-g', 'later', '-n', '/orders/*', '-s', '1.1', '--json');
    assert.deepEqual(
      began
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line).data),
      ['three'],
    );
  }),
);
