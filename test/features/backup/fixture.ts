import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { pathToFileURL } from 'node:url';
import { decodeObject } from '../../../src/backup/bucket/object-format.ts';
import { chooseHistory } from '../../../src/backup/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { type OpenOptions, open, type Store } from '../../../src/node/index.ts';
import { openObjectStore } from '../../../src/object-store/index.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { scratchRoot } from '../../support/scratch-root.ts';
import { until } from '../../support/until.ts';
import '../../support/varied-ids.ts';

/** A directory that serves as a bucket, and embedded stores that upload to it. */
export function backupFixture(context: TestContext) {
  const folder = mkdtempSync(join(scratchRoot(), 'flotilla-backup-'));
  const path = (name: string): string => join(folder, name);
  const url = pathToFileURL(path('bucket')).href;
  const stores: Store[] = [];
  context.after(async () => {
    await Promise.all(stores.map((store) => store.close()));
    rmSync(folder, { recursive: true, maxRetries: 5 });
  });
  return {
    url,
    path,
    /** With `backupUrl: undefined`, the store is opened without that key. */
    async open(flags: OpenOptions['flags'] = {}, options: Partial<OpenOptions> = {}): Promise<Store> {
      const all = { 'backup-interval': '50ms', ...flags };
      const { backupUrl, ...rest } = {
        dataDir: path('data'),
        actorId: FIRST_ACTOR,
        backupUrl: url,
        flags: all,
        ...options,
      };
      const store = await open(backupUrl === undefined ? rest : { backupUrl, ...rest });
      stores.push(store);
      return store;
    },
    /** Switches a symbolic link atomically. Call it before the first upload too. */
    setReachable(isReachable: boolean): void {
      mkdirSync(path('objects'), { recursive: true });
      writeFileSync(path('outage'), '');
      symlinkSync(path(isReachable ? 'objects' : 'outage'), path('link'));
      renameSync(path('link'), path('bucket'));
    },
    /** Whether any object of the bucket holds the text once it is decompressed. */
    async holds(text: string): Promise<boolean> {
      const bucket = openObjectStore(url);
      for (const { key } of await bucket.list('')) {
        const bytes = await bucket.get(key);
        if (bytes && (await decodeObject(key, key, bytes)).body.includes(text)) return true;
      }
      return false;
    },
    /** Reads the bucket, and returns the number of events by stream. */
    async eventCounts(id?: string): Promise<Record<string, number>> {
      const counts: Record<string, number> = {};
      for (const { name, runs } of (await chooseHistory(openObjectStore(url), { id })).streams) {
        counts[name] ??= 0;
        for (const run of runs)
          for await (const records of run.records()) for (const { eventCount } of records) counts[name] += eventCount;
      }
      return counts;
    },
  };
}

export async function untilBackedUp(client: FlotillaClient): Promise<void> {
  let status: unknown;
  const isBackedUp = async (): Promise<boolean> => {
    const current = await client.backupStatus();
    status = current;
    return current.lagMs === 0 && current.streams.every(({ time }) => time !== undefined);
  };
  await until('everything is backed up', isBackedUp, { state: () => JSON.stringify(status) });
}

export async function backupFindings(client: FlotillaClient): Promise<string> {
  const findings = (await client.diagnose()).filter(({ check }) => check === 'backup');
  return findings.map(({ severity, evidence }) => `${severity}: ${evidence}`).join('\n');
}
