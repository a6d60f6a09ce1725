import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeSurface } from '../../../scripts/compat/node-surface.js';
import { missingFrom, ROOT, releases } from '../../../scripts/compat/records.js';

test('the HTTP routes, metrics and JSON keys of every release still exist', async () => {
  const lists = Object.entries(await nodeSurface(ROOT));
  const missing = releases().flatMap((release) =>
    lists.flatMap(([name, found]) => missingFrom(found, release, name).map((entry) => `${release} ${name}: ${entry}`)),
  );
  assert.deepEqual(missing, []);
});
