/** A short run of `node test/hostile/main.ts`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { scaled } from '../../support/scale.ts';

test('nodes survive hostile input with bounded memory and no data loss', async (context) => {
  const args = ['test/hostile/main.ts', '--minutes', scaled('0.25', '2'), '--seed', '1', '--untimed'];
  const { code, stdout, stderr } = await new CommandProcess(process.execPath, args, { cwd: ROOT }).result(300_000);
  context.diagnostic(stdout.trimEnd().split('\n').at(-1) ?? '');
  assert.equal(code, 0, stdout + stderr);
});
