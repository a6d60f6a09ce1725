/** Tests schema validation on real nodes, across a leader failure and through the client and the CLI. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { FlotillaError } from '../../../src/client/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';

const folder = mkdtempSync(join(tmpdir(), 'flotilla-schemas-'));
after(() => rmSync(folder, { recursive: true, force: true }));
const ORDER = { type: 'object', required: ['total'], properties: { total: { type: 'number', minimum: 0 } } };
const EVENTS = 2000;

test(
  'invalid events are rejected and valid ones are stored once, even if the leader dies',
  withReadyCluster({}, async (cluster) => {
    const client = cluster.client();
    await client.setStream({ schemas: { '/orders/**': ORDER } });
    const leader = await cluster.leader();
    // These calls share batches, and a rejected call must not fail the others.
    const calls = Array.from({ length: EVENTS }, async (_, n) => {
      const total = n % 100 === 0 ? -n - 1 : n;
      try {
        await client.produce({ namespace: '/orders/1', data: { total } });
        return 'taken';
      } catch (error) {
        assert.ok(error instanceof FlotillaError, String(error));
        return error.code;
      }
    });
    await calls[1];
    await leader.kill('SIGKILL');
    const outcomes = await Promise.all(calls);
    const expected = outcomes.map((_, n) => (n % 100 === 0 ? 'SCHEMA_VIOLATION' : 'taken'));
    assert.deepEqual(outcomes, expected);
    const totals: unknown[] = [];
    for await (const event of cluster.client().read({ glob: '/orders/*' })) totals.push(JSON.parse(event.text()).total);
    assert.deepEqual(
      totals,
      Array.from({ length: EVENTS }, (_, n) => n).filter((n) => n % 100 !== 0),
    );
  }),
);

test(
  'the CLI sets, shows and removes schemas, and reports invalid ones',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const file = join(folder, 'order.json');
    writeFileSync(file, JSON.stringify(ORDER));
    const run = (...args: string[]) => flotilla(['-H', cluster.node(1).address, ...args]);
    const set = await run('stream', 'set', '--schema', `/orders/**=${file}`);
    assert.match(set.stdout, /^schema +\/orders\/\*\* \{"type":"object"/m);
    const shown = JSON.parse((await run('stream', 'show', '--json')).stdout);
    assert.deepEqual(shown.settings.schemas, { '/orders/**': ORDER });

    const refused = await run('produce', '-n', '/orders/1', '-d', '{"total":1}', '-d', '{"total":"1"}');
    assert.deepEqual([refused.code, refused.stdout], [1, '']);
    assert.match(refused.stderr, /events\[1\]\.data at "\/total" must be number.*SCHEMA_VIOLATION/);
    const lines = ['{"namespace":"/orders/1","data":"{\\"total\\":1}"}', '{"namespace":"/orders/2","data":"x"}'];
    writeFileSync(join(folder, 'events.ndjson'), `${lines.join('\n')}\n`);
    const imported = await run('import', join(folder, 'events.ndjson'));
    assert.equal(imported.code, 1);
    assert.match(imported.stderr, /line 2.*must be JSON/s);

    writeFileSync(join(folder, 'slow.json'), JSON.stringify({ pattern: '(a)\\1' }));
    const wrong: readonly (readonly [string, number, RegExp])[] = [
      ['/orders', 2, /--schema.*is not GLOB=FILE/],
      [`/a**=${file}`, 2, /--schema.*invalid at character/],
      ['/a=nosuch.json', 2, /--schema.*nosuch\.json/],
      [`/a=${join(folder, 'slow.json')}`, 1, /the pattern "\(a\)\\\\1" has a backreference/],
      [`/$parked/**=${file}`, 1, /matches system events/],
    ];
    for (const [schema, code, says] of wrong) {
      const result = await run('stream', 'set', '--schema', schema);
      assert.equal(result.code, code, schema);
      assert.match(result.stderr, says);
    }
    assert.doesNotMatch((await run('stream', 'set', '--schema', '/orders/**=none')).stdout, /schema/);
    assert.equal((await run('produce', '-n', '/orders/1', '-d', 'x')).code, 0);
  }),
);

test(
  'a response that violates a schema does not acknowledge its event',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    await client.setStream({ schemas: { '/answers/*': ORDER } });
    await client.produce({ namespace: '/questions/1' });
    const attempts: number[] = [];
    for await (const delivery of client.group('answers', { glob: '/questions/*' }).deliveries()) {
      attempts.push(delivery.attempt);
      const total = attempts.length === 1 ? -1 : 1;
      const answer = delivery.respond([{ namespace: '/answers/1', data: { total } }]);
      if (total === 1) {
        await answer;
        break;
      }
      await assert.rejects(answer, { code: 'SCHEMA_VIOLATION' });
      await delivery.retry({ afterMs: 1 });
    }
    assert.deepEqual(attempts, [1, 2]);
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ namespace }) => namespace),
      ['/questions/1', '/answers/1'],
    );
  }),
);

test(
  'events that violate a schema are stored once as dead letters, even if the leader dies',
  withReadyCluster({}, async (cluster) => {
    const client = cluster.client();
    await client.setStream({ schemas: { '/orders/**': ORDER }, deadLetters: true });
    const leader = await cluster.leader();
    const calls = Array.from({ length: EVENTS }, async (_, n) => {
      const { deadLetters } = await client.produce({
        namespace: `/orders/${n}`,
        data: n % 100 === 0 ? n : { total: n },
      });
      return deadLetters.length;
    });
    await calls[1];
    await leader.kill('SIGKILL');
    const told = await Promise.all(calls);
    assert.deepEqual(
      told,
      told.map((_, n) => (n % 100 === 0 ? 1 : 0)),
    );
    const dead: string[] = [];
    for await (const event of cluster.client().read({ glob: '/$dead/**' })) {
      const { metadata, namespace } = event;
      dead.push(event.text());
      assert.equal(metadata.get('dead-namespace'), `/orders/${event.text()}`);
      assert.equal(namespace, `/$dead/orders/${event.text()}`);
      assert.match(metadata.get('dead-reason') ?? '', /^data at "" must be object \(schema for/);
    }
    assert.deepEqual(
      dead,
      Array.from({ length: EVENTS / 100 }, (_, n) => String(n * 100)),
    );
    const run = (...args: string[]) => flotilla(['-H', cluster.running[0]?.address ?? '', ...args]);
    const produced = await run('produce', '-n', '/orders/x', '-d', '{"total":1}', '-d', 'x');
    assert.equal(produced.code, 0);
    assert.match(produced.stderr, /1 of them are dead letters; .*flotilla consume/);
    assert.doesNotMatch((await run('stream', 'set', '--no-dead-letter')).stdout, /dead letters/);
    assert.match((await run('produce', '-n', '/orders/x', '-d', 'x')).stderr, /SCHEMA_VIOLATION/);
  }),
);
