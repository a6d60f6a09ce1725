import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient, ImportRow } from '../../../src/client/index.ts';
import { startTestCluster, textsOf } from '../../support/in-memory.ts';
import { rowOf, sourceOf } from './import-sources.ts';

/** Runs an import whose source pauses after `rows`, and stops it as soon as they are stored. */
async function interruptAfter(client: FlotillaClient, name: string, rows: ImportRow<number>[]): Promise<void> {
  const stop = new AbortController();
  async function* pausing() {
    yield* rows;
    await new Promise((resolve) => stop.signal.addEventListener('abort', resolve));
  }
  const onProgress = ({ cursor }: { cursor?: number }) => cursor === rows.at(-1)?.cursor && stop.abort();
  await assert.rejects(client.import(name, pausing, { signal: stop.signal, onProgress }), { code: 'CANCELLED' });
}

test('an import that is interrupted between the rows of one cursor continues with the second', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const cases = {
    start: [[1], [1, 1, 2]],
    middle: [
      [1, 2],
      [1, 2, 2, 2, 3],
    ],
    end: [
      [1, 2],
      [1, 2],
    ],
  };
  const resume = async ([name, [before, all]]: [string, number[][]]): Promise<void> => {
    await interruptAfter(client, name, before.map(rowOf));
    const dryRun = await client.import(name, sourceOf(all), { dryRun: true });
    await Promise.all([client.import(name, sourceOf(all)), client.import(name, sourceOf(all))]);
    const { ok, matched } = await client.verifyImport(name, sourceOf(all));
    assert.deepEqual([ok, matched, dryRun.total], [true, all.length, all.length], name);
    const cursors: unknown[] = [];
    await client.import(name, (cursor) => {
      cursors.push(cursor);
      return [];
    });
    assert.deepEqual(cursors, [all.at(-1)], name);
  };
  await Promise.all(Object.entries(cases).map(resume));
});

test('the second row of a cursor is found if the first was skipped', async () => {
  await using cluster = await startTestCluster();
  const skip = 'test data';
  const skipped = { cursor: 2, skip };
  await cluster.client.import('old', sourceOf([1]));
  await interruptAfter(cluster.client, 'old', [skipped]);
  await cluster.client.import('old', (after = 0) =>
    [rowOf(1), skipped, rowOf(2)].filter(({ cursor }) => cursor > after),
  );
  assert.deepEqual(await textsOf(cluster.client.read()), ['1', '2']);
});

test('an interrupted import continues if its last row is gone, and stops if the source fails', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  await Promise.all(['deleted', 'expired'].map((name) => interruptAfter(client, name, [1, 2].map(rowOf))));
  const inclusive = (after = 0) => [1, 2, 3].filter((id) => id >= after).map(rowOf);
  await assert.rejects(client.import('deleted', inclusive), /already has the row/);
  assert.equal((await client.import('deleted', sourceOf([3]))).total, 3);
  const expiring = (after = 0) => (after === 2 ? [rowOf(3)] : assert.fail('the token has expired'));
  await assert.rejects(client.import('expired', expiring), {
    code: 'INVALID_ARGUMENT',
    message: /the row with cursor 2, .*the token has expired/,
  });
  assert.equal((await client.import('expired', () => [{ cursor: 2, events: [] }, rowOf(3)])).total, 3);
});
