import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { Permission } from '../../../src/client/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const CLIENT_BUNDLE = fileURLToPath(new URL('../../../dist/client.cjs', import.meta.url));

test(
  'reads that share a gRPC stream are treated as separate calls',
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster, context) => {
    const { ca, identity } = cluster.key;
    const admin = cluster.client({ ca, identity });
    const { firstId, lastId } = await admin.append([{ namespace: '/public' }, { namespace: '/private' }]);
    const keyWith = async (name: string, permission: Partial<Permission> = {}, rateLimits: string[] = []) => {
      const permissions = [{ actions: ['read'], ...permission }] as const;
      return { ca, apiKey: (await admin.access.createKey(name, permissions, { rateLimits })).secret };
    };

    await context.test('each call is authorized, and denials are logged', async () => {
      const scoped = cluster.client(await keyWith('scoped', { namespaces: ['/public'] }));
      assert.equal((await scoped.get(firstId)).namespace, '/public');
      await assert.rejects(scoped.get(lastId), { code: 'NOT_FOUND' });
      const writer = cluster.client(await keyWith('writer', { actions: ['append'] }));
      await assert.rejects(writer.get(firstId), { code: 'PERMISSION_DENIED' });
      await assert.rejects(writer.read().next(), { code: 'PERMISSION_DENIED' });
      for (const method of ['Get', 'Read'])
        await until('the denial is logged', () =>
          new RegExp(`key writer.*EventService/${method}`).test(cluster.logs()),
        );
    });

    await context.test('each call counts against the rate limit', async () => {
      const client = cluster.client(await keyWith('limited', {}, ['read=3/h']));
      const outcomeOf = () =>
        client.get(firstId).then(
          () => 'OK',
          ({ code }) => code,
        );
      const outcomes = await Promise.all(Array.from({ length: 4 }, outcomeOf));
      assert.deepEqual(outcomes, ['OK', 'OK', 'OK', 'TOO_MANY_REQUESTS']);
    });

    await context.test('revoking a key ends its tails and its active gRPC streams', async () => {
      const client = cluster.client(await keyWith('revoked'));
      const tail = client.tail({ glob: '/public' });
      await tail.next();
      const keepGetting = async (): Promise<never> => {
        for (;;) await client.get(firstId);
      };
      const ended = [tail.next(), keepGetting()].map((call) => assert.rejects(call, { code: 'UNAUTHENTICATED' }));
      await Promise.all([admin.access.revokeKey('revoked'), ...ended]);
    });

    await context.test('a program that only reads exits without closing its client', async () => {
      const options = { hosts: cluster.node(1).address, ...(await keyWith('program')) };
      const program = `
        const client = new (require(${JSON.stringify(CLIENT_BUNDLE)}).FlotillaClient)(${JSON.stringify(options)});
        client.read().next().then(({ value }) => client.get(value.id)).then((event) => console.log(event.namespace));`;
      const { stdout } = await promisify(execFile)(process.execPath, ['-e', program], { timeout: 60_000 });
      assert.equal(stdout, '/public\n');
    });
  }),
);
