import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { openObjectStore } from '../../src/object-store/index.ts';
import { restoreFrom } from '../../src/offline/index.ts';
import { runNode } from '../offline/rescue-fixture.ts';
import { textsOf, untilUploaded, write } from '../offline/restore-fixture.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { S3_SERVERS, startS3, variableSetter } from '../support/s3-servers.ts';
import { checkStore } from './store-contract.ts';

for (const kind of S3_SERVERS)
  test(`${kind} is an object store, pages its listings and reports mistakes`, async (context) => {
    const { url, env, stop } = await startS3(kind);
    context.after(stop);
    const setVariables = variableSetter(context);
    setVariables(env);
    await checkStore(openObjectStore(url));
    await checkStore(openObjectStore(`${url} (ä+b)/x`, { key: Buffer.alloc(32) }));

    const store = openObjectStore(url);
    const keys = Array.from({ length: 1010 }, (_, at) => `many/${at % 3}/${at}`).sort();
    for (let at = 0; at < keys.length; at += 10)
      await Promise.all(keys.slice(at, at + 10).map((key) => store.put(key, Buffer.alloc(0))));
    assert.deepEqual(
      (await store.list('many/')).map(({ key }) => key),
      keys,
    );
    assert.deepEqual(await store.folders('many/'), ['0', '1', '2']);

    await assert.rejects(openObjectStore('s3://missing/shop').list(''), /bucket does not exist/);
    for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']) {
      setVariables({ ...env, [name]: 'wrong' });
      await assert.rejects(openObjectStore(url).list(''), new RegExp(name));
    }
  });

for (const kind of S3_SERVERS)
  test(`a node backs up to ${kind} and is restored, with each source of credentials`, async (context) => {
    const { url, env, stop } = await startS3(kind);
    context.after(stop);
    const setVariables = variableSetter(context);
    const folder = await scratchDirectory(context);
    const { AWS_ACCESS_KEY_ID: AccessKeyId, AWS_SECRET_ACCESS_KEY: SecretAccessKey } = env;
    const file = join(folder, 'credentials');
    writeFileSync(file, `[shop]\naws_access_key_id=${AccessKeyId}\naws_secret_access_key=${SecretAccessKey}\n`);
    const role = JSON.stringify({ AccessKeyId, SecretAccessKey, Token: '', Expiration: '2999-01-01T00:00:00Z' });
    const container = createServer((_, response) => response.end(role));
    await once(container.listen(0, '127.0.0.1'), 'listening');
    context.after(() => container.close().closeAllConnections());
    for (const [name, source] of Object.entries({
      environment: env,
      profile: { AWS_PROFILE: 'shop', AWS_SHARED_CREDENTIALS_FILE: file },
      container: { AWS_CONTAINER_CREDENTIALS_FULL_URI: `http://127.0.0.1:${container.address().port}` },
    })) {
      setVariables({ ...env, AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: '', ...source });
      const bucket = `${url}-${name}`;
      const node = await runNode(context, join(folder, name), { 'backup-url': bucket, 'backup-interval': '200ms' });
      await write(node.client(), name, 'last');
      await untilUploaded(node.client(), { url: bucket });
      await node.stop();
      const dataDir = join(folder, `${name}-restored`);
      await restoreFrom({ backupDirectory: bucket, dataDir, actor: 1 });
      const restored = await runNode(context, dataDir);
      assert.deepEqual(await textsOf(restored.client()), [name, 'last']);
      await restored.stop();
    }
  });

test('a node loads no AWS code unless it has a bucket', async (context) => {
  const folder = await scratchDirectory(context);
  const program = `(async () => {
    const { pathToFileURL } = require('node:url');
    const backupUrl = pathToFileURL(process.argv[2]).href;
    const store = await require('./dist/node.cjs').open({ dataDir: process.argv[1], backupUrl });
    await store.client.append([{ namespace: '/a' }]);
    await store.close();
    console.log(Object.keys(require.cache).filter((path) => /@aws|@smithy/.test(path)).length);
  })()`;
  const output = execFileSync(process.execPath, ['-e', program, join(folder, 'data'), join(folder, 'backup')]);
  assert.equal(String(output).trim(), '0');
});
