import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unrestricted } from '../../src/base/index.ts';
import {
  accountOf,
  accountRefOf,
  CLUSTER_ACCOUNT,
  isValidAccount,
  refOfKey,
  refOfUser,
} from '../../src/service/auth/account-ref.ts';

const key = { name: 'shop', hash: 'first', permissions: [], createdMs: 1000 };
const user = { name: 'shop', passwordHash: 'first', permissions: [], createdMs: 1000 };
const accounts = { apiKeys: [key], users: [user] };

test('a reference to an API key survives a rotation, but not a revocation', () => {
  const ref = refOfKey(key);
  assert.deepEqual(accountOf(ref), { kind: 'key', name: 'shop' });
  assert.equal(isValidAccount(ref, { ...accounts, apiKeys: [{ ...key, hash: 'second' }] }), true);
  assert.equal(isValidAccount(ref, { ...accounts, apiKeys: [] }), false);
  assert.equal(isValidAccount(ref, { ...accounts, apiKeys: [{ ...key, createdMs: 1001 }] }), false);
});

test('a password change or a deletion invalidates a reference to a user', () => {
  const ref = refOfUser(user);
  assert.equal(isValidAccount(ref, accounts), true);
  assert.equal(isValidAccount(ref, { ...accounts, users: [{ ...user, passwordHash: 'second' }] }), false);
  assert.equal(isValidAccount(ref, { ...accounts, users: [] }), false);
});

test('a caller without an account is attributed to the cluster, which is always valid', () => {
  assert.equal(accountRefOf({ ...unrestricted('API key shop'), accountRef: refOfKey(key) }), refOfKey(key));
  assert.equal(accountRefOf(unrestricted('the holder of the cluster key')), CLUSTER_ACCOUNT);
  assert.equal(isValidAccount(CLUSTER_ACCOUNT, { apiKeys: [], users: [] }), true);
});
