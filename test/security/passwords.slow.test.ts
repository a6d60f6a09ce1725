import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Passwords } from '../../src/security/index.ts';

test('a hash matches its password in any Unicode normalization form, and no other password', async () => {
  const passwords = new Passwords();
  const hash = await passwords.hash('Ein Fluß, ein Café');
  assert.match(hash, /^scrypt\$32768,8,3\$/);
  assert.equal(await passwords.matches('Ein Fluß, ein Cafe\u0301', hash), true);
  assert.equal(await passwords.matches('ein Fluß, ein Café', hash), false);
});

test('rejecting an unknown user takes about as much CPU time as rejecting a wrong password', async () => {
  const passwords = new Passwords();
  const hash = await passwords.hash('something');
  const timeOf = async (of: string | undefined): Promise<number> => {
    const before = process.cpuUsage();
    assert.equal(await passwords.matches('x', of), false);
    return process.cpuUsage(before).user / 1000;
  };
  const [known, unknown] = [await timeOf(hash), await timeOf(undefined)];
  assert.ok(unknown > known / 3, `an unknown user took ${unknown} ms, and a known one ${known} ms`);
});
