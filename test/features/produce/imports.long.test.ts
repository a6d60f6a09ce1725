import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { actorId, FlotillaError } from '../../../src/base/index.ts';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { backUp } from '../../../src/offline/index.ts';
import {
  appendCommand,
  forwardedBatchOf,
  NO_EVENTS,
  proposedImportStep,
  withImportStep,
} from '../../../src/state-machines/stream/index.ts';
import { Stream } from '../../../src/stream/index.ts';
import { versionActive } from '../../cluster/upgrade/releases.ts';
import { FIRST_ACTOR, idAt } from '../../support/ids.ts';
import { textsOf, withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { retain } from '../derived/fixture.ts';
import { NODE_ARGS, populate } from '../erasure/fixture.ts';
import { rowOf, sourceOf, upTo } from './import-sources.ts';

test(
  'two runs append every row once while leaders crash, and a run after a year adds only the new rows',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    const restarts: Promise<void>[] = [];
    const onProgress = ({ total }: { total: number }): void => {
      if (total % 25 === 0) restarts.push(cluster.restart(cluster.leader() ?? 1));
    };
    const source = sourceOf(upTo(90), { waits: true });
    await Promise.all(upTo(2).map(() => cluster.connect().import('old', source, { onProgress })));
    await Promise.all(restarts);
    await cluster.advanceTime(365 * 24 * 3_600_000);
    assert.equal((await cluster.client.import('old', sourceOf(upTo(91)))).imported, 1);
    assert.deepEqual(await textsOf(cluster.client.read()), upTo(91).map(String));
    assert.equal((await cluster.client.verifyImport('old', sourceOf(upTo(91)))).matched, 91);
  }),
);

test('a batch whose response is lost counts once', (context) =>
  withTestCluster({}, async ({ client }) => {
    const { appendToImport } = Stream.prototype;
    let calls = 0;
    const unreliable = async function (this: Stream, ...args: Parameters<typeof appendToImport>) {
      const place = await appendToImport.apply(this, args);
      if (++calls % 2 === 1) throw new FlotillaError('OUTCOME_UNKNOWN', 'lost');
      return place;
    };
    context.mock.method(Stream.prototype, 'appendToImport', unreliable);
    assert.equal((await client.import('old', sourceOf([1, 2], { waits: true }))).imported, 2);
    assert.deepEqual([await textsOf(client.read()), calls], [['1', '2'], 4]);
  })());

test(
  'the cursor matches a restore to a point, and outlasts a purge and the segments of its events',
  withEmbeddedCluster({ nodes: 1, args: [...NODE_ARGS, '--webhook-allow', '127.0.0.1'] }, async (cluster) => {
    const node = cluster.node(1);
    await versionActive(node, SUPPORTED_VERSIONS.highest);
    const client = cluster.client({ compression: false });
    const command = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await cluster.command(node, args);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    const source = sourceOf(upTo(4), { waits: true });
    await client
      .webhook('crm')
      .create({ url: `http://127.0.0.1:${node.port + 1000}/`, glob: '/rows/4', start: 'beginning' });
    const { receivers } = await client.import('old', source, { dryRun: true });
    assert.deepEqual(receivers, [{ kind: 'webhook', name: 'crm' }]);
    await client.webhook('crm').delete();

    await client.import('old', source);
    assert.deepEqual(await textsOf(client.read()), ['1', '2', '3', '4']);
    const second = await idAt(client, 2);
    await (await client.erase({ glob: '/rows/2' })).purged();
    const directory = join(cluster.dataDir, '..', 'backup');
    await backUp({ client, stream: 'default', directory });
    await command('restore', directory, '--into', 'copy', '--through', second);
    const copy = cluster.client({ stream: 'copy', compression: true });
    assert.equal((await copy.import('old', source)).imported, 2);
    assert.deepEqual(await textsOf(copy.read()), ['1', '3', '4']);
    assert.equal((await copy.verifyImport('old', source)).matched, 3);

    await populate(client, [], 40);
    await retain(client, 1);
    await node.kill('SIGTERM');
    await cluster.start();
    assert.equal((await client.import('old', source)).imported, 0);
    assert.equal((await client.verifyImport('old', source)).removed, 4);
    assert.match(await command('imports', 'list'), /^old +4 +\S+Z +4$/m);
    assert.equal(await command('imports', 'delete', 'old'), 'Deleted import old\n');

    const url = `http://127.0.0.1:${node.port + 1000}/v1/streams/copy/imports`;
    assert.match(await (await fetch(url)).text(), /"name":"old","cursorJson":"4","count":4/);
    assert.equal((await fetch(`${url}/old`, { method: 'DELETE' })).status, 200);
    assert.deepEqual([await client.imports(), await copy.imports()], [[], []]);
  }),
);

test(
  'a batch that arrives during a leadership transfer keeps its cursor',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    const { client } = cluster;
    const ids: number[] = [];
    let transfers = 0;
    const importing = client.import<number>('old', function* (cursor = 0) {
      for (let id = cursor + 1; transfers < 6 || id <= ids.length; id++) {
        ids[id - 1] = id;
        yield { waits: true, ...rowOf(id) };
      }
    });
    for (; transfers < 6; transfers++) {
      const { length } = ids;
      await until('the import advances', () => ids.length > length + 1);
      const target = FIRST_ACTOR + (((cluster.leader() ?? FIRST_ACTOR) - FIRST_ACTOR + 1) % 3);
      await until('the leader has changed', () =>
        client.transferLeadership(target).then(
          () => true,
          () => false,
        ),
      );
    }
    assert.equal((await importing).imported, ids.length);
    assert.deepEqual(await textsOf(client.read()), ids.map(String));
  }),
);

test('a former leader does not forward the events of an import without their cursor', () => {
  const step = proposedImportStep({ name: 'old', events: 0 }, '');
  const command = withImportStep(appendCommand(actorId(1), { body: NO_EVENTS }), step);
  assert.throws(() => forwardedBatchOf(command), { code: 'NOT_LEADER' });
});
