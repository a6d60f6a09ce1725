import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, UNAUTHENTICATED_CALLER } from '../../src/base/index.ts';
import { ClusterKey, TokenKeys } from '../../src/security/index.ts';
import { LogIn } from '../../src/service/auth/log-in.ts';
import { TokenUseCases } from '../../src/service/tokens.ts';

const ANN = { name: 'ann', passwordHash: 'right', permissions: [], createdMs: 0 };

function useCases(): (address: string, password: string) => Promise<unknown> {
  const tokens = new TokenUseCases({
    keys: new TokenKeys(ClusterKey.generate()),
    maxAgeMs: 1000,
    logIn: new LogIn(async () => ({ apiKeys: [], users: [ANN] }), {
      matches: async (password, hash) => password === hash,
    }),
  });
  return (address, password) => tokens.createToken(UNAUTHENTICATED_CALLER, { user: 'ann', password }, address);
}

test('limits failed logins per IPv4 address and per IPv6 network', async () => {
  for (const [address, same, other] of [
    ['10.0.0.1', '::ffff:10.0.0.1', '10.0.0.2'],
    ['2001:db8:0:1::5', '2001:db8:0:1:9:8:7:6', '2001:db8:0:2::5'],
  ] as const) {
    const logIn = useCases();
    for (let tries = 0; tries < LIMITS.failedLogIns; tries++)
      await assert.rejects(logIn(address, 'wrong'), { code: 'UNAUTHENTICATED' });
    for (const each of [address, same])
      await assert.rejects(
        logIn(each, 'right'),
        { code: 'TOO_MANY_REQUESTS' },
        'the correct password is throttled too',
      );
    await logIn(other, 'right');
  }
});

test('does not limit successful logins', async () => {
  const logIn = useCases();
  for (let tries = 0; tries <= LIMITS.failedLogIns; tries++) await logIn('10.0.0.1', 'right');
});
