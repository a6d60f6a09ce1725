import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { type OpenOptions, open } from '../../src/node/index.ts';
import { ClusterKey } from '../../src/security/index.ts';
import { until } from '../support/until.ts';

test('a secured directory is never served silently without its key', async (context) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'flotilla-unsecured-'));
  context.after(() => rmSync(dataDir, { recursive: true }));
  const [key, log, marker] = [join(dataDir, 'key'), join(dataDir, 'log'), join(dataDir, 'node-1', 'secured')];
  writeFileSync(key, ClusterKey.generate().text, { mode: 0o600 });
  const logOf = async ({ flags, ...options }: Partial<OpenOptions>): Promise<string> => {
    rmSync(log, { force: true });
    const store = await open({ dataDir, ...options, flags: { 'log-dest': log, ...flags } });
    await until('the node is ready', () => readFileSync(log, 'utf8').includes('"msg":"ready"'));
    await store.close();
    return readFileSync(log, 'utf8');
  };
  const secured = await open({ dataDir, port: 0, flags: { 'cluster-key': key } });
  await secured.client.access.createKey('shop', [{ actions: ['read'] }]);
  await secured.close();

  const refusal = { code: 'INVALID_ARGUMENT', message: /secured cluster.*flags\['cluster-key'\].*flags\['insecure'\]/ };
  await assert.rejects(logOf({ port: 0 }), refusal);
  assert.doesNotMatch(await logOf({}), /full access/, 'without a port, nothing is exposed');
  assert.match(await logOf({ port: 0, flags: { insecure: true } }), /every caller has full access/);
  await assert.rejects(logOf({ port: 0 }), refusal);

  rmSync(marker);
  assert.doesNotMatch(await logOf({ port: 0 }), /full access/);
  await logOf({ port: 0, flags: { 'cluster-key': key } });
  assert.ok(existsSync(marker));
});
