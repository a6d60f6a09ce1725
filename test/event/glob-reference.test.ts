import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { compileGlob } from '../../src/event/index.ts';

test('the example globs in docs/reference/filters.md match as documented', () => {
  const page = readFileSync(new URL('../../docs/reference/filters.md', import.meta.url), 'utf8');
  const rows = [...page.matchAll(/^\| `(\S+)` \| `(\S+)` \| `(\S+)` \|$/gm)];
  assert.ok(rows.length > 0);
  for (const [row, pattern = '', match = '', other = ''] of rows) {
    const glob = compileGlob(pattern);
    assert.deepEqual([glob.matches(match), glob.matches(other)], [true, false], row);
  }
});
