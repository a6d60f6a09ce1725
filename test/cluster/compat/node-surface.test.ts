import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeSurface } from '../../../scripts/compat/node-surface.ts';
import { missingFrom, releases, unexplained } from '../../../scripts/compat/records.ts';

test('the HTTP routes, metrics and JSON keys of the last release still exist', async () => {
  const lists = Object.entries(await nodeSurface());
  const missing = releases().flatMap((release) =>
    lists.flatMap(([name, found]) => unexplained(missingFrom(found, release, name), release, name)),
  );
  assert.deepEqual(missing, []);
});
