import assert from 'node:assert/strict';
import { createHmac, KeyObject } from 'node:crypto';
import { test } from 'node:test';
import jwt from 'jsonwebtoken';
import { ClusterKey, TokenKeys } from '../../src/security/index.ts';

const HOUR_MS = 3_600_000;
const encoded = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString('base64url');

test('any node with the cluster key can verify a token and read its claims until it expires', () => {
  const key = ClusterKey.generate();
  const token = new TokenKeys(key).sign({ name: 'ann' }, Date.now() + HOUR_MS);
  assert.equal(new TokenKeys(ClusterKey.parse(key.text)).verify<{ name: string }>(token).name, 'ann');
  const old = new TokenKeys(key).sign({ name: 'ann' }, Date.now() - 1);
  assert.throws(() => new TokenKeys(key).verify(old), { code: 'UNAUTHENTICATED', message: /expired/ });
});

test('passes key objects to the JWT library, so that the key is not parsed for every token', (t) => {
  const [sign, verify] = [t.mock.method(jwt, 'sign'), t.mock.method(jwt, 'verify')];
  const keys = new TokenKeys(ClusterKey.generate());
  keys.verify(keys.sign({}, Date.now() + HOUR_MS));
  for (const { mock } of [sign, verify]) assert.ok(mock.calls[0]?.arguments[1] instanceof KeyObject);
});

test('a token is a JSON Web Token signed according to RFC 7515', () => {
  const key = ClusterKey.generate();
  const content = `${encoded({ alg: 'HS256', typ: 'JWT' })}.${encoded({ name: 'ann', exp: 4_102_444_800 })}`;
  const signature = createHmac('sha256', key.tokenKey).update(content, 'ascii').digest('base64url');
  assert.equal(new TokenKeys(key).sign({ name: 'ann' }, Date.UTC(2100, 0)), `${content}.${signature}`);
});

test('rejects forged and malformed tokens regardless of the algorithm in their header', () => {
  const key = ClusterKey.generate();
  const keys = new TokenKeys(key);
  const token = keys.sign({ name: 'ann' }, Date.now() + HOUR_MS);
  const [header = '', payload = '', signature = ''] = token.split('.');
  const root = encoded({ ...JSON.parse(Buffer.from(payload, 'base64url').toString()), name: 'root' });
  // Signed with the correct key, but the header specifies a different algorithm.
  const other = `${encoded({ alg: 'HS512' })}.${root}`;
  const forged = [
    new TokenKeys(ClusterKey.generate()).sign({ name: 'root' }, Date.now() + HOUR_MS),
    [header, root, signature].join('.'),
    [encoded({ alg: 'none' }), root, ''].join('.'),
    [header, root, ''].join('.'),
    [other, createHmac('sha512', key.tokenKey).update(other).digest('base64url')].join('.'),
    [other, createHmac('sha256', key.tokenKey).update(other).digest('base64url')].join('.'),
    token.slice(0, -2),
    [header, Buffer.from('{').toString('base64url'), signature].join('.'),
    'a.b.c',
    '..',
  ];
  for (const each of forged) assert.throws(() => keys.verify(each), { code: 'UNAUTHENTICATED' }, each);
});

test('accepts tokens signed with the old key during a key rotation', () => {
  const [old, next] = [ClusterKey.generate(), ClusterKey.generate()];
  const token = new TokenKeys(old).sign({}, Date.now() + HOUR_MS);
  new TokenKeys(next, old).verify(token);
  assert.throws(() => new TokenKeys(next).verify(token), { code: 'UNAUTHENTICATED' });
});
