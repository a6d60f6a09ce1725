import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { FlotillaError } from '../../src/base/index.ts';
import { LogInLimit } from '../../src/service/auth/log-in-limit.ts';

function attempts(limit: LogInLimit, isRight: boolean, address = '127.0.0.1'): Promise<(boolean | string)[]> {
  const attempt = () => limit.attempt(address, () => setImmediate(isRight)).catch(({ code }: FlotillaError) => code);
  return Promise.all(Array.from({ length: 16 }, attempt));
}

test('concurrent logins with the right password all succeed', async () => {
  assert.deepEqual(await attempts(new LogInLimit(), true), new Array(16).fill(true));
});

test('only ten concurrent wrong passwords are checked, and other addresses are unaffected', async () => {
  const limit = new LogInLimit();
  assert.deepEqual(await attempts(limit, false), [
    ...new Array(10).fill(false),
    ...new Array(6).fill('TOO_MANY_REQUESTS'),
  ]);
  assert.deepEqual(await attempts(limit, true), new Array(16).fill('TOO_MANY_REQUESTS'));
  assert.deepEqual(await attempts(limit, true, '127.0.0.2'), new Array(16).fill(true));
});
