import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { CommandProcess } from '../support/processes/command-process.ts';

const RESUMED_CALLER = fileURLToPath(new URL('resumed-caller.ts', import.meta.url));

/** Kept short, because on failure the process spins and grows by hundreds of megabytes per second. */
const TIMEOUT_MS = 10_000;

test("cancelling a call while another call's reset is being read does not hang the process", async () => {
  const caller = new CommandProcess(process.execPath, [RESUMED_CALLER]);
  await caller.waitForOutput(/^connected$/m);
  const { code, stdout, stderr } = await caller.result(TIMEOUT_MS);
  assert.deepEqual({ code, stdout, stderr }, { code: 0, stdout: 'connected\nended\n', stderr: '' });
});
