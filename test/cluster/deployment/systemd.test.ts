import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { EXAMPLES, run } from './programs.ts';

test('systemd accepts the unit without a warning', async () => {
  const { code, stderr } = await run('systemd-analyze', 'verify', join(EXAMPLES, 'systemd/flotilla.service'));
  assert.equal(code, 0, stderr);
  assert.doesNotMatch(stderr, /flotilla/);
});
