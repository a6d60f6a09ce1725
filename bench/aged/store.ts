/**
 * Generates the aged store: the data directory of a single node that has run a shop, one command per log entry. The
 * commands are written directly. A running node adds everything that is rare, and builds the index.
 */
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import * as v from 'valibot';
import { defaultSegmentBytes, LIMITS } from '../../src/base/index.ts';
import { defineEvents, type FlotillaClient } from '../../src/client/index.ts';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { type open, openIn } from '../../src/node/embedded/store.ts';
import { HOST } from '../../src/node/environment.ts';
import { appendHistory } from './history.ts';
import { untilIndexed } from './index-wait.ts';
import { MAIL_GROUP, orderNamespace, REVENUE_PROJECTION, Shop } from './shop.ts';

/** Increase this when the generated content changes, so that cached stores are not reused. */
const CONTENT_REVISION = 2;
const COMMANDS_PER_REMINDER = 1000;
const YEAR_MS = 365 * 86_400_000;
const CALL_TIMEOUT_MS = 3_600_000;
/** The store's erasures affect nearly every file, and no requests compete with their purge. */
const UNPACED = { purgeBytesPerSecond: Number.POSITIVE_INFINITY, indexPurgeShare: 1 };

export interface AgedStoreOptions {
  /** With fewer than 100, some kinds of event may be missing. */
  readonly commands: number;
  /** Can be below a node's minimum of 1 MiB, unless `writtenBy` is set. */
  readonly segmentBytes?: number | undefined;
  /**
   * A built checkout. The store gets its cluster version, checkpoints and index files, so that it
   * can open the store. Default: this source tree.
   */
  readonly writtenBy?: string | undefined;
}

interface Release {
  readonly open: typeof open;
  readonly defineEvents: typeof defineEvents;
  readonly clusterVersion: number;
  readonly limits: typeof LIMITS;
}

/** Returns the data directory of a store, and generates it if necessary. Copy it before you start a node on it. */
export async function cachedAgedStore(
  options: AgedStoreOptions,
  cache = join(tmpdir(), 'flotilla-aged'),
): Promise<string> {
  const { commands, segmentBytes = defaultSegmentBytes() } = options;
  const { clusterVersion } = await releaseOf(options);
  const path = join(cache, `r${CONTENT_REVISION}-v${clusterVersion}-${segmentBytes}-${commands}`);
  if (existsSync(path)) return path;
  mkdirSync(cache, { recursive: true });
  const unfinished = mkdtempSync(`${path}.unfinished-`);
  const remove = (): void => rmSync(unfinished, { recursive: true, force: true, maxRetries: 5 });
  process.once('exit', remove);
  try {
    await writeAgedStore(unfinished, options);
    forgetOrigin(unfinished, 1);
    // Another process may have finished the same store meanwhile.
    if (!existsSync(path)) renameSync(unfinished, path);
  } finally {
    process.off('exit', remove);
    remove();
  }
  return path;
}

/** Lets every copy of a node's directory run as an original, which calls webhooks and uploads its backup. */
export function forgetOrigin(dataDir: string, actor: number): void {
  rmSync(join(dataDir, `node-${actor}`, 'origin'), { force: true });
}

/** Generates a store for actor 1 in an empty directory. */
export async function writeAgedStore(dataDir: string, options: AgedStoreOptions): Promise<void> {
  const { commands, segmentBytes = defaultSegmentBytes() } = options;
  const release = await releaseOf(options);
  const shop = new Shop(commands);
  {
    await using store = await release.open({ dataDir });
    await createConsumers(store.client);
  }
  await appendHistory(dataDir, shop, segmentBytes);
  const httpPort = await unusedPort();
  await using store = await release.open({ dataDir, httpPort });
  const client = store.connect({ timeoutMs: CALL_TIMEOUT_MS });
  const metrics = async (): Promise<string> => (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text();
  await untilIndexed(dataDir, client, metrics);
  const limits = { ...release.limits };
  Object.assign(release.limits, UNPACED);
  await addRareRecords(client, shop, release).finally(() => Object.assign(release.limits, limits));
  await untilIndexed(dataDir, client, metrics);
}

async function releaseOf({ writtenBy, segmentBytes = defaultSegmentBytes() }: AgedStoreOptions): Promise<Release> {
  if (writtenBy === undefined) {
    // Set the size after its validation. With a larger one, the purge would merge the segments.
    const openVolume: typeof HOST.openVolume = (config, logging) =>
      HOST.openVolume(Object.assign(config, { segmentBytes }), logging);
    return {
      open: (options) => openIn({ ...HOST, openVolume }, options),
      defineEvents,
      clusterVersion: SUPPORTED_VERSIONS.highest,
      limits: LIMITS,
    };
  }
  const load = createRequire(join(writtenBy, 'package.json'));
  // Node.js cannot run the sources of 0.8.0 and earlier, whose build has a module for each of them.
  const [folder, index] = existsSync(join(writtenBy, 'dist/src')) ? ['dist/src', 'index.js'] : ['src', 'index.ts'];
  const layer = (name: string) => import(pathToFileURL(join(writtenBy, folder, name, index)).href);
  return {
    open: (options) => load('flotilla').open({ flags: { 'segment-bytes': String(segmentBytes) }, ...options }),
    defineEvents: load('flotilla/client').defineEvents,
    clusterVersion: (await layer(existsSync(join(writtenBy, 'dist/src/wire')) ? 'wire' : 'codecs')).SUPPORTED_VERSIONS
      .highest,
    limits: (await layer('base')).LIMITS,
  };
}

async function createConsumers(client: FlotillaClient): Promise<void> {
  // This call waits until the new cluster has activated its version.
  await client.findReceipt('none');
  await client.group(MAIL_GROUP.name, { glob: MAIL_GROUP.glob }).create();
  await buildProjection(client, REVENUE_PROJECTION.name, REVENUE_PROJECTION.glob);
}

/** Runs a projection until it has caught up, and returns the number of events that it handled. */
export async function buildProjection(client: FlotillaClient, name: string, glob: string): Promise<number> {
  const projection = client.projection(name, { glob });
  const stop = new AbortController();
  let handled = 0;
  const handle = (batch: readonly unknown[]): void => {
    handled += batch.length;
  };
  await Promise.all([
    projection.run(handle, { signal: stop.signal }),
    projection.waitFor().finally(() => stop.abort()),
  ]);
  return handled;
}

/** Snapshots come last, because added tags and erasures invalidate them. */
async function addRareRecords(client: FlotillaClient, shop: Shop, release: Release): Promise<void> {
  const data = v.looseObject({ currency: v.string() });
  const cancellations = release.defineEvents({
    '/orders/{id}/cancelled': { data, tags: (event) => ({ currency: event.data.currency }) },
  });
  await client.typed(cancellations).migrate();
  const erasures = [];
  for (const tag of shop.erasedTags) erasures.push(await client.erase({ tags: [tag] }));
  for (const erasure of erasures) await erasure.purged();
  const snapshot = { name: 'events', version: 1, every: 1 };
  for (let at = 0; at < shop.commands; at += COMMANDS_PER_REMINDER) {
    const order = Math.floor((at / shop.commands) * shop.orders);
    await client.produce({ namespace: `/reminders/${order}/set`, delayMs: YEAR_MS });
    await client.aggregate(orderNamespace(order), 0, (events) => events + 1, { snapshot }).read();
  }
}

async function unusedPort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}
