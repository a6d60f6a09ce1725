import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { openObjectStore } from '../../src/object-store/index.ts';
import { openBucket } from '../../src/offline/restore/restore-bucket.ts';
import { planRestore } from '../../src/offline/restore/restore-plan.ts';
import { RestoreWarnings } from '../../src/offline/restore/restore-source.ts';
import { wasSecured } from '../../src/offline/restore/restore-steps.ts';
import { Site } from '../backup/fixture.ts';
import { scratchRoot } from '../support/scratch-root.ts';

test('a restore to a time has the accounts that were created by then, unless they were revoked', async (t) => {
  const folder = mkdtempSync(join(scratchRoot(), 'flotilla-accounts-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const backupDirectory = pathToFileURL(folder).href;
  const site = new Site();
  const cluster = site.start('original', { store: openObjectStore(backupDirectory) });
  cluster.main.append('an order');
  await cluster.round();
  const utcMs = site.nowMs + 1000;
  const inTime = { name: 'in-time', createdMs: utcMs };
  cluster.users = [inTime, { name: 'later', createdMs: utcMs + 1 }];
  cluster.apiKeys = cluster.users;
  await cluster.round();
  const source = await openBucket({ backupDirectory, point: { kind: 'time', utcMs } }, new RestoreWarnings());
  assert.deepEqual(source.cluster?.accounts, { apiKeys: [inTime], users: [inTime] });

  const point = { kind: 'time', utcMs: site.nowMs + 1 } as const;
  await cluster.round();
  cluster.apiKeys = [inTime];
  await cluster.round();
  const warnings = new RestoreWarnings();
  const revoked = await openBucket({ backupDirectory, point }, warnings);
  assert.deepEqual(revoked.cluster?.accounts, { apiKeys: [inTime], users: cluster.users });
  assert.match(String(warnings.all), /API keys that were revoked or changed later are left out: later/);
});

test('a restore to a time stays secured if all its accounts were revoked later', async (t) => {
  const folder = mkdtempSync(join(scratchRoot(), 'flotilla-accounts-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const backupDirectory = pathToFileURL(folder).href;
  const site = new Site();
  const cluster = site.start('original', { store: openObjectStore(backupDirectory) });
  const planAt = (utcMs: number) => planRestore({ backupDirectory, point: { kind: 'time', utcMs } });
  cluster.main.append('an order');
  await cluster.round();
  assert.equal(wasSecured(await planAt(site.nowMs + 1)), false);

  cluster.apiKeys = [{ name: 'leaked', createdMs: site.nowMs }];
  await cluster.round();
  const utcMs = site.nowMs + 1;
  await cluster.round();
  cluster.apiKeys = [];
  await cluster.round();
  const plan = await planAt(utcMs);
  assert.deepEqual(plan.cluster?.accounts, { apiKeys: [], users: [] });
  assert.equal(wasSecured(plan), true);
});
