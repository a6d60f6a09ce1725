import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { InputFile } from '../../cli/import/input-file.ts';
import { NamedImport } from '../../cli/import/named-import.ts';
import { Omissions } from '../../cli/import/omissions.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { entriesOf } from '../support/import-files.ts';
import { textsOf, withTestCluster } from '../support/in-memory.ts';

const MAP = ['namespace=/{id}', 'data={note}'];
const ignore = (): void => undefined;
const { signal } = new AbortController();

function run(client: FlotillaClient, content: string | string[], map = MAP, fromLine?: number) {
  const entries = () => entriesOf(content, map, { fromLine });
  const job = {
    entries,
    omissions: new Omissions(ignore),
    keepParents: false,
    dryRun: false,
    signal,
    onProgress: ignore,
    onReceivers: ignore,
  };
  return new NamedImport(client, job, `file${fromLine ?? ''}`, map.length).run();
}

test(
  'a named import continues in a corrected or grown file, and refuses a changed one',
  withTestCluster({ nodes: 1 }, async (cluster) => {
    const { client } = cluster;
    await assert.rejects(run(client, 'id,note\n1,a\n2,b\n3,"c'), /line 4, column 2/);
    assert.deepEqual(await textsOf(client.read()), ['a', 'b']);
    assert.deepEqual(await run(client, ['ID;Note\r\n1;"a"\r\n', '2;b\r\n3;c']), { count: 1, total: 3 });
    for (const rows of ['1,x\n2,b\n3,c\n4,d', '2,b\n1,a\n3,c', '1,a\n2,b', '1,a\n2,b\n3,cut\n4,d', '1,ab\n2,\n3,c'])
      await assert.rejects(run(client, `id,note\n${rows}\n`), /up to line 4, but that part of the input has changed/);
    const grown = 'id,note\n1,a\n2,b\n3,c\n4,d\n';
    await assert.rejects(run(client, grown, [...MAP, 'tag=t']), /the mapping or other flags have changed/);
    await Promise.all([run(client, grown), run(client, grown)]);
    assert.deepEqual(await run(client, grown), { count: 0, total: 4 });
    assert.deepEqual(await textsOf(client.read()), ['a', 'b', 'c', 'd']);
  }),
);

test(
  'after an erased row is deleted from the file, the advised line imports exactly the new rows',
  withTestCluster({ nodes: 1 }, async ({ client }) => {
    await run(client, 'id,note\n1,a\n2,b\n3,c\n');
    await client.erase({ glob: '/2' });
    const grown = 'id,note\n1,a\n3,c\n4,d\n5,e\n';
    await assert.rejects(run(client, grown), /erasure.*--from-line.*line 5 minus the number of deleted lines/);
    await run(client, grown, MAP, 5 - 1);
    assert.deepEqual(await textsOf(client.read()), ['a', 'c', 'd', 'e']);
  }),
);

test(
  'a named import remaps parents that an earlier run has stored',
  withTestCluster({ nodes: 1 }, async (cluster) => {
    const { client } = cluster;
    const parents = [undefined, '50.2', undefined, '52.2', '51.2', '54.2'];
    const lines = parents.map(
      (parentId, at) => `${JSON.stringify({ id: `${50 + at}.2`, parentId, namespace: '/a' })}\n`,
    );
    await run(client, lines.slice(0, 3), []);
    await client.append([{ namespace: '/other' }]);
    await run(client, lines.join(''), []);
    const events = [];
    for await (const event of client.read({ glob: '/a' })) events.push(event);
    const ids = events.map(({ id }) => id);
    assert.deepEqual(
      events.map(({ parentId }) => parentId),
      [undefined, ids[0], undefined, ids[2], ids[1], ids[4]],
    );
  }),
);

test('a file that has grown since it was read is still being written', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-import-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'events.csv');
  writeFileSync(path, '1,12');
  const file = await InputFile.open(path);
  assert.equal(await text(file.chunks(signal)), '1,12');
  appendFileSync(path, '34');
  utimesSync(path, 0, 0);
  assert.equal(await file.isGrowing(), true);
  assert.equal(await text(file.chunks(signal)), '1,1234');
  assert.equal(await file.isGrowing(), false);
});
