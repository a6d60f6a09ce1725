import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';

const BUILD_TIMEOUT_MS = 18 * 60_000;

test('the image builds, passes its health check, stops cleanly and keeps an event across a restart', async () => {
  const script = new CommandProcess(join(ROOT, 'scripts/test-image.sh'), []);
  const { code, stdout, stderr } = await script.result(BUILD_TIMEOUT_MS);
  assert.equal(code, 0, stdout + stderr);
  assert.match(stdout, /^test-image: passed$/m);
});
