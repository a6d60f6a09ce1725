import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { type OpenOptions, open } from '../../src/node/index.js';
import { ClusterKey } from '../../src/security/index.js';
import { until } from '../support/until.js';
import { captureWarnings } from '../support/warnings.js';

test('a secured directory is never served silently without its key', async (context) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'flotilla-unsecured-'));
  context.after(() => rmSync(dataDir, { recursive: true }));
  const [key, log, marker] = [join(dataDir, 'key'), join(dataDir, 'log'), join(dataDir, 'node-1', 'secured')];
  writeFileSync(key, ClusterKey.generate().text, { mode: 0o600 });
  const warnings = captureWarnings(context);
  const warningsOf = async ({ flags, ...options }: Partial<OpenOptions>): Promise<string> => {
    rmSync(log, { force: true });
    const store = await open({ dataDir, ...options, flags: { 'log-dest': log, ...flags } });
    await until('the node is ready', () => readFileSync(log, 'utf8').includes('"msg":"ready"'));
    await store.close();
    return warnings.splice(0).join('\n');
  };
  const secured = await open({ dataDir, port: 0, flags: { 'cluster-key': key } });
  await secured.client.access.createKey('shop', [{ actions: ['read'] }]);
  await secured.close();

  const refusal = { code: 'INVALID_ARGUMENT', message: /secured cluster.*flags\['cluster-key'\].*flags\['insecure'\]/ };
  await assert.rejects(warningsOf({ port: 0 }), refusal);
  assert.equal(await warningsOf({}), '', 'without a port, nothing is exposed');
  assert.match(await warningsOf({ port: 0, flags: { insecure: true } }), /every caller has full access/);
  await assert.rejects(warningsOf({ port: 0 }), refusal);

  // Like a directory that was restored, or written by an older release.
  rmSync(marker);
  assert.match(await warningsOf({ port: 0 }), /^this cluster has API keys or users, but the node runs unsecured.*$/);
  assert.match(readFileSync(log, 'utf8'), /"level":"warn".*runs unsecured/);
  assert.equal(await warningsOf({ port: 0, flags: { insecure: true } }), '');
  assert.equal(await warningsOf({ port: 0, flags: { 'cluster-key': key } }), '');
  assert.ok(existsSync(marker));
});
