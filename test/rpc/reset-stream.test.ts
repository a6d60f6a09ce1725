import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const STALLED_CALLER = fileURLToPath(new URL('stalled-caller.ts', import.meta.url));

test('a connection that takes nothing and breaks after its calls were ended does not hold the event loop', async () => {
  const command = ['--import', import.meta.resolve('tsx'), STALLED_CALLER];
  await promisify(execFile)(process.execPath, command, { timeout: 20_000, killSignal: 'SIGKILL' });
});
