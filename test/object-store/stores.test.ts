import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { inspect } from 'node:util';
import { withEncryption } from '../../src/object-store/encryption.ts';
import { generateBackupKey, openObjectStore, parseLocation, readBackupKey } from '../../src/object-store/index.ts';
import { MemoryObjects } from '../support/memory-objects.ts';
import { scratchRoot } from '../support/scratch-root.ts';
import { checkStore } from './store-contract.ts';

const KEY = readBackupKey(generateBackupKey());
const BODY = Buffer.from('personal data');

function scratch(context: TestContext): string {
  const folder = mkdtempSync(join(scratchRoot(), 'flotilla-objects-'));
  context.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

test('a directory is an object store, with and without a key', async (context) => {
  for (const key of [undefined, KEY])
    await checkStore(openObjectStore(pathToFileURL(join(scratch(context), 'not yet/there')).href, { key }));
});

test('partial files are never listed, and are deleted once they are old', async (context) => {
  const folder = scratch(context);
  for (const name of ['old', 'new']) writeFileSync(join(folder, `.flotilla-partial-${name}`), BODY);
  utimesSync(join(folder, '.flotilla-partial-old'), 1, 1);
  const store = openObjectStore(folder);
  assert.deepEqual(await store.list(''), []);
  await store.put('a', BODY);
  assert.deepEqual(readdirSync(folder).sort(), ['.flotilla-partial-new', 'a']);
});

test('an unusable directory is reported with its URL', async (context) => {
  const file = join(scratch(context), 'file');
  writeFileSync(file, '');
  await assert.rejects(openObjectStore(file).put('a/b', BODY), { code: 'BACKUP_UNAVAILABLE', message: /file:\/\// });
});

test('any changed, truncated or renamed object fails authentication', async () => {
  const plain = new MemoryObjects();
  await withEncryption(plain, KEY).put('a/1', BODY);
  const stored = plain.objects.get('a/1');
  assert.ok(!stored.includes('personal'));
  const isRefused = (key: string, bytes: Uint8Array) => {
    plain.objects.set(key, Buffer.from(bytes));
    return assert.rejects(withEncryption(plain, KEY).get(key), { code: 'DATA_LOSS', message: new RegExp(key) });
  };
  for (let at = 0; at < stored.byteLength; at++) {
    await isRefused('a/1', stored.with(at, stored[at] ^ 1));
    await isRefused('a/1', stored.subarray(0, at));
  }
  await isRefused('a/2', stored);
});

test('a wrong, missing or unneeded key is told apart from corruption', async () => {
  const plain = new MemoryObjects();
  const store = withEncryption(plain, KEY);
  await store.put('a/1', BODY);
  await plain.put('a/2', BODY);
  const code = 'BACKUP_KEY_MISMATCH';
  await assert.rejects(withEncryption(plain, Buffer.alloc(32)).get('a/1'), { code, message: /another key/ });
  await assert.rejects(withEncryption(plain, undefined).get('a/1'), { code, message: /is encrypted/ });
  await assert.rejects(store.get('a/2'), { code, message: /not encrypted/ });
  assert.deepEqual(await store.get('a/1'), BODY);
  await assert.rejects(store.get('a/2'), { code: 'DATA_LOSS' });
});

test('a key file has 256 bits in a known form, and errors never quote a key', () => {
  const text = `flotilla-backup-key-${KEY.toString('base64url')}`;
  for (const form of [text, KEY.toString('hex'), KEY.toString('base64')])
    assert.deepEqual(
      readBackupKey('backup.key', () => `${form}\n`),
      KEY,
    );
  for (const form of ['', 'password', text.slice(0, -1)])
    assert.throws(() => readBackupKey('backup.key', () => form), /backup\.key: .*keygen --backup/);
  for (const value of [`"${text}"`, text.slice(0, -1), KEY.toString('hex'), btoa(text)])
    assert.throws(
      () => readBackupKey(value),
      (error) => !inspect(error).includes(value.slice(30, 50)),
    );
});

test('a URL that could be misread is refused', () => {
  assert.deepEqual(parseLocation('s3://b//x/y/'), { kind: 'bucket', bucket: 'b', prefix: 'x/y/' });
  for (const url of ['s3://', 's3://b:9000/x', 's3://id:pw@b', 's3://b?region=x', 's3://b/..', 'gs://b', 'file://'])
    assert.throws(() => parseLocation(url), { code: 'INVALID_ARGUMENT' }, url);
});

test('the same content is encrypted with another key and nonce each time', async () => {
  const plain = new MemoryObjects();
  const [first, restarted] = [withEncryption(plain, KEY), withEncryption(plain, KEY)];
  const tagBytes = 16;
  const ciphertexts = new Set<string | undefined>();
  for (const store of [first, first, restarted]) {
    await store.put('a/1', BODY);
    const stored = await plain.get('a/1');
    ciphertexts.add(stored?.subarray(-tagBytes - BODY.byteLength, -tagBytes).toString('hex'));
  }
  assert.equal(ciphertexts.size, 3);
});

test('an object that release 0.4.0 encrypted is readable', async () => {
  const stored =
    'RkxPVEVOQzEhGOshQMRQR/ubs59tM9kZ9cE1Wz+u8JL5jy+CpH1GisicG47erdBYpDhc38XxrMQYiLp4o/CYYlt5JJcBylYxphMvD7I=';
  const plain = new MemoryObjects();
  await plain.put('a/1', Buffer.from(stored, 'base64'));
  assert.deepEqual(await withEncryption(plain, Buffer.alloc(32, 7)).get('a/1'), BODY);
});
