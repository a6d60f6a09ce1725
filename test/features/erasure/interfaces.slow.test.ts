import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { firstBatchId } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { assertGone, contents, mentions, Person, versionIsActive } from './fixture.ts';

test(
  'HTTP counts, erases, lists and exports, and the logs hold the reason but not the selector',
  withEmbeddedCluster({ nodes: 1, args: ['--status-log', 'status'] }, async (cluster) => {
    const ann = new Person();
    const [node, client] = [cluster.node(1), cluster.client()];
    const call = async (path: string, body?: object) => {
      const post = body && {
        method: 'POST',
        body: JSON.stringify(body),
        headers: { 'content-type': 'application/json' },
      };
      const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/default/erasures${path}`, post);
      return JSON.parse(await response.text());
    };
    await versionIsActive(client);
    await client.append([ann.event(), { namespace: '/kept' }, ann.event()]);
    const filter = { globs: [ann.namespace] };
    for (const body of [
      {},
      { filter: {} },
      { ids: [], filter },
      { filter: { types: [], ...filter } },
      { filter, dry: true },
    ])
      assert.equal((await call('', body)).code, 'INVALID_ARGUMENT', JSON.stringify(body));
    assert.deepEqual(await call('', { filter, dryRun: true }), { events: 2, copies: 0 });

    const erasure = await call('', { filter, reason: 'request 481' });
    assert.deepEqual([erasure.events, erasure.reason, erasure.complete], [2, 'request 481', true]);
    assert.deepEqual(await call(''), { erasures: [erasure] });
    await until('it is purged', async () => (await call('/progress')).replicas[0].purgedThrough >= erasure.lastIndex);
    const { next } = await call('/export');
    assert.equal(JSON.stringify((await call(next.slice(next.indexOf('/export')))).ranges), '[[1,1],[3,3]]');
    assert.match((await node.http('/metrics'))?.text ?? '', /^flotilla_erased_events_total 2$/m);

    const status = cluster.client({ stream: 'status' });
    const logged = await until('the status log has the erasure', async () => {
      const read = Array.fromAsync(status.read({ glob: '/$status/erasures' }));
      return (await read.catch(() => []))[0];
    });
    const { time: _, ...data } = JSON.parse(logged.text());
    const { id, account, reason } = erasure;
    assert.deepEqual(data, { node: node.actor, stream: 'default', id, events: 2, copies: 0, account, reason });
    await node.close();
    const log = readFileSync(node.logPath, 'utf8');
    assert.deepEqual([log.includes('request 481'), mentions(log, ann)], [true, false]);
    await assertGone(cluster.dataDir, ann.markers);
  }),
);

test(
  'the CLI erases, and restores an older backup without the erased events',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const run = async (line: string): Promise<string> => {
      const { code, stdout, stderr } = await cluster.command(cluster.node(1), line.split(' '));
      assert.equal(code, 0, stderr);
      return stdout;
    };
    const [backup, list] = [join(cluster.dataDir, '..', 'backup'), join(cluster.dataDir, '..', 'erasures.jsonl')];
    const client = cluster.client();
    await versionIsActive(client);
    await client.append([
      { namespace: '/customers/7/a', tags: ['customer:7'] },
      { namespace: '/b' },
      { namespace: '/c' },
    ]);
    await run(`backup ${backup}`);
    assert.equal(await run('erase -n /customers/7/** --dry-run'), 'Would erase 1 event\n');
    assert.match(
      await run('erase --tag customer:7 --reason r481 --yes --wait'),
      /hidden 1 event\nEvery replica has purged/,
    );
    assert.match(await run('erasures list'), /\s1\s+0\s+anybody\s+purged\s+r481\n$/);
    await run(`erasures export -o ${list}`);
    assert.match(await run(`erase --id ${firstBatchId(2)} --backup ${backup} --yes`), /^Erased 1 event from/);
    await run(`restore ${backup} --into copy --erasures ${list}`);
    assert.deepEqual(await contents(cluster.client({ stream: 'copy' })), (await contents(client)).slice(1));
    writeFileSync(list, '{"ranges":7}\n');
    const { code, stderr } = await cluster.command(cluster.node(1), [
      'restore',
      backup,
      '--into',
      'x',
      '--erasures',
      list,
    ]);
    assert.deepEqual([code, /line 1 was not written/.test(stderr)], [2, true], stderr);
  }),
);

test(
  'doctor reports a purge that is overdue',
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
    const client = cluster.client();
    const { purgeDelayMs, purgeOverdueMs } = LIMITS;
    context.after(() => Object.assign(LIMITS, { purgeDelayMs, purgeOverdueMs }));
    Object.assign(LIMITS, { purgeDelayMs: purgeOverdueMs, purgeOverdueMs: 1 });
    await versionIsActive(client);
    await client.erase({ ids: [(await client.produce({ namespace: '/a' })).id] });
    const finding = await until('it is reported', async () =>
      (await client.diagnose()).find(({ check }) => check === 'purge'),
    );
    assert.deepEqual([finding.severity, finding.stream], ['failure', 'default']);
  }),
);
