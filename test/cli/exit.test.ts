import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { COMMAND, CommandProcess, NO_EXTRA_CERTIFICATES, ROOT } from '../support/processes/command-process.ts';

const BUSY_COMPILER = [
  '--allow-natives-syntax',
  '--concurrent-recompilation-delay=200',
  '--no-incremental-marking',
  '--require',
  join(ROOT, 'test/cli/busy-compiler.cjs'),
];

test('a command exits while a compiler thread needs a garbage collection', async () => {
  const args = [...BUSY_COMPILER, COMMAND, '--version'];
  const { code, stderr } = await new CommandProcess(process.execPath, args, { env: NO_EXTRA_CERTIFICATES }).result();
  assert.deepEqual([code, stderr], [0, '']);
});
