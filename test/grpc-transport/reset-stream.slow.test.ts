import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const STALLED_CALLER = fileURLToPath(new URL('stalled-caller.ts', import.meta.url));

test('the event loop does not hang if a stalled connection breaks after its calls were reset', async () => {
  const command = [STALLED_CALLER];
  await promisify(execFile)(process.execPath, command, { timeout: 20_000, killSignal: 'SIGKILL' });
});
