import assert from 'node:assert/strict';
import type { ContinuousBackupOptions } from '../../src/backup/bucket/continuous-backup.ts';
import { decodeObject } from '../../src/backup/bucket/object-format.ts';
import { type BucketStream, ContinuousBackup, chooseHistory, recordSuccessor } from '../../src/backup/index.ts';
import { batchesOf, eventsOf, type LogRecord } from '../../src/codecs/index.ts';
import { ERASED_NAMESPACE } from '../../src/event/index.ts';
import { MemoryObjects } from '../support/memory-objects.ts';
import { ModelCluster } from './model-cluster.ts';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

/** A bucket and a clock, which several clusters can share. */
export class Site {
  readonly store = new MemoryObjects();
  nowMs = Date.UTC(2020, 0, 1);

  start(name = 'original', options: Partial<ContinuousBackupOptions> = {}): BackedUpCluster {
    return new BackedUpCluster(this, name, options);
  }

  /** Restores the first records of `default` as a new cluster. */
  async restore(parent: ModelCluster, name: string, replaces: boolean, records?: number): Promise<BackedUpCluster> {
    this.nowMs += MINUTE_MS;
    const cluster = this.start(name);
    cluster.main.inherit(parent.main, records);
    const history = await chooseHistory(this.store, { id: parent.clusterId });
    if (replaces)
      await recordSuccessor(this.store, { clusterId: cluster.clusterId, replaces: history, utcMs: this.nowMs });
    return cluster;
  }

  keys(part: string): string[] {
    return [...this.store.objects.keys()].filter((key) => key.includes(part)).sort();
  }

  /** Lists the objects that contain a text once they are decompressed. */
  async holding(text: string): Promise<string[]> {
    const found: string[] = [];
    for (const [key, bytes] of this.store.objects)
      if ((await decodeObject(key, key, bytes)).body.includes(text)) found.push(key);
    return found;
  }

  async stream(id?: string, name = 'default'): Promise<BucketStream> {
    const { streams } = await chooseHistory(this.store, { id });
    return streams.findLast((each) => each.name === name) ?? assert.fail(`no stream ${name}`);
  }

  /** Returns the events that a restore would bring back from all runs. */
  async texts(id?: string, name?: string): Promise<string[]> {
    const { runs, erasures } = await this.stream(id, name);
    const texts: string[] = [];
    for (const run of runs)
      for await (const records of run.records())
        for (const record of records)
          if (!erasures.some(({ counters }) => counters.has(record.firstCounter))) texts.push(...textsOf(record));
    return texts;
  }
}

export function textsOf(record: LogRecord): string[] {
  const events = record.kind === 'events' ? batchesOf(record).flatMap((batch) => eventsOf(batch)) : [];
  return events
    .filter(({ namespace }) => namespace !== ERASED_NAMESPACE)
    .map(({ data }) => Buffer.from(data).toString());
}

class BackedUpCluster extends ModelCluster {
  backup: ContinuousBackup;
  private readonly site: Site;

  constructor(site: Site, name: string, options: Partial<ContinuousBackupOptions>) {
    super(name, site);
    this.site = site;
    this.backup = this.newBackup(options);
  }

  newBackup(options: Partial<ContinuousBackupOptions> = {}): ContinuousBackup {
    const { site, clusterId } = this;
    const defaults = { keepMs: 30 * DAY_MS, purgeDelayMs: DAY_MS };
    return new ContinuousBackup({ store: site.store, clusterId, utcMs: () => site.nowMs, ...defaults, ...options });
  }

  /** Lets time pass, then uploads and maintains as a node does. */
  async round(afterMs = 10_000) {
    this.site.nowMs += afterMs;
    let result = await this.backup.upload(this.source());
    while (result.kind === 'uploaded' && result.hasMore) result = await this.backup.upload(this.source());
    await this.backup.maintain();
    return result;
  }

  /** Runs until everything that is due after this time is merged and deleted. */
  async settle(afterMs = 0): Promise<void> {
    await this.round(afterMs);
    for (let step = 0; step < 4; step++) await this.round(11 * MINUTE_MS);
  }
}
