import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import type { ObjectStore } from '../../src/object-store/index.ts';
import { loopbackVariables } from './s3-servers.ts';

/**
 * Serves a store as a bucket on loopback, and points this process at it until the test ends. An error of the store
 * becomes a response with its `status`, or 503.
 */
export async function serveObjects(context: TestContext, store: ObjectStore) {
  const bucket = { url: 's3://bucket', store, headers: {} };
  const server = createServer((request, response) =>
    answer(bucket.store, request).then(
      (body) =>
        response
          .writeHead(body === undefined ? 404 : 200, bucket.headers)
          .end(body ?? '<Error><Code>NoSuchKey</Code></Error>'),
      ({ status = 503 }) => response.writeHead(status).end(),
    ),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { env } = process;
  process.env = { ...env, ...loopbackVariables(server.address().port) };
  context.after(() => {
    process.env = env;
    server.close().closeAllConnections();
  });
  return bucket;
}

async function answer(store: ObjectStore, request: IncomingMessage): Promise<string | Buffer | undefined> {
  const { pathname, searchParams } = new URL(request.url, 'http://127.0.0.1');
  const [key, prefix] = [pathname.slice('/bucket/'.length), searchParams.get('prefix')];
  if (request.method === 'PUT') return await store.put(key, await buffer(request)).then(() => '');
  if (request.method === 'DELETE') return await store.delete(key).then(() => '');
  if (prefix === null) return await store.get(key);
  const entries = searchParams.has('delimiter')
    ? (await store.folders(prefix)).map((name) => `<CommonPrefixes><Prefix>${prefix}${name}/</Prefix></CommonPrefixes>`)
    : (await store.list(prefix)).map((each) => `<Contents><Key>${each.key}</Key></Contents>`);
  return `<ListBucketResult>${entries.join('')}</ListBucketResult>`;
}
