import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openObjectStore } from '../../src/object-store/index.js';
import { S3_SERVERS, startS3 } from '../support/s3-servers.js';
import { checkStore } from './store-contract.js';

for (const kind of S3_SERVERS)
  test(`${kind} is an object store, pages its listings and reports mistakes`, async (context) => {
    const { url, env, stop } = await startS3(kind);
    context.after(stop);
    await checkStore(openObjectStore(url, { env }));
    await checkStore(openObjectStore(`${url} (ä+b)/x`, { env, key: Buffer.alloc(32) }));

    const store = openObjectStore(url, { env });
    const keys = Array.from({ length: 1010 }, (_, at) => `many/${at % 3}/${at}`).sort();
    for (let at = 0; at < keys.length; at += 10)
      await Promise.all(keys.slice(at, at + 10).map((key) => store.put(key, Buffer.alloc(0))));
    assert.deepEqual(
      (await store.list('many/')).map(({ key }) => key),
      keys,
    );
    assert.deepEqual(await store.folders('many/'), ['0', '1', '2']);

    await assert.rejects(openObjectStore('s3://missing/shop', { env }).list(''), /bucket does not exist/);
    for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'])
      await assert.rejects(openObjectStore(url, { env: { ...env, [name]: 'wrong' } }).list(''), new RegExp(name));
  });
