import { join } from 'node:path';
import {
  BackupFolder,
  type BackupList,
  backupPathOf,
  clustersByFolder,
  type ListedStream,
  listingOf,
  lockClusterBackup,
  nameOfListed,
  readBackupList,
  runOfFolder,
  tailOf,
  writeBackupList,
} from '../../backup/directory/index.ts';
import { checkpointNotesOf } from '../../backup/index.ts';
import { FlotillaError, ignoreFailure, toFlotillaError } from '../../base/index.ts';
import type { StreamSummary } from '../../client/index.ts';
import type { CatalogueCopy } from '../../codecs/index.ts';
import { unlessDataLoss } from '../../storage/disk/index.ts';
import type { LogClient } from '../log-client.ts';
import { type BackupRun, backUpAfter } from './backup.ts';

const STREAMS_AT_ONCE = 16;
/**
 * The minimum interval between writes of the stream list, which can be too large to rewrite after every small stream.
 */
const LIST_INTERVAL_MS = 1000;

export interface BackupAllOptions {
  readonly streams: readonly StreamSummary[];
  /** From {@link listForBackup}. Without it, users and API keys are not backed up. */
  readonly catalogue?: CatalogueCopy | undefined;
  /** Calls `run` with a client for the given stream. */
  readonly withClientOf: (stream: string, run: (client: LogClient) => Promise<BackupRun>) => Promise<BackupRun>;
  readonly directory: string;
}

/** The result of backing up one stream. */
export type StreamBackup =
  ({ readonly stream: string } & BackupRun) | { readonly stream: string; readonly error: FlotillaError };

export interface CatalogueListing extends Pick<BackupAllOptions, 'streams' | 'catalogue'> {
  /** Explains why `catalogue` is absent. */
  readonly omission?: string;
}

/** Fetches the streams and accounts for {@link backUpAll}, or only the streams if the accounts are unavailable. */
export async function listForBackup(client: LogClient): Promise<CatalogueListing> {
  try {
    const catalogue = await client.readCatalogue();
    const { confirmed, streams } = catalogue;
    return { streams: confirmed ? await expiringFirst(client, streams) : streams, catalogue };
  } catch (cause) {
    const error = toFlotillaError(cause);
    if (error.code !== 'PERMISSION_DENIED') throw error;
    const omission =
      'they need the admin permission for the whole cluster. Streams that the caller cannot read are also omitted';
    return { streams: await expiringFirst(client, await client.streams()), omission };
  }
}

/**
 * A job that expires has its permanent effects in another stream. If that stream were copied first, a restore would
 * show the job as finished and lack its effects. In this order, the job runs again.
 */
async function expiringFirst(client: LogClient, streams: readonly StreamSummary[]): Promise<StreamSummary[]> {
  const expiring: StreamSummary[] = [];
  const permanent: StreamSummary[] = [];
  for (let at = 0; at < streams.length; at += STREAMS_AT_ONCE) {
    const some = streams.slice(at, at + STREAMS_AT_ONCE);
    // The copy of an unavailable stream reports the error.
    const infos = await Promise.all(some.map(({ name }) => client.streamNamed(name).catch(ignoreFailure)));
    for (const [position, stream] of some.entries()) {
      const { maxAgeMs, maxBytes, maxEvents } = infos[position]?.settings ?? {};
      ((maxAgeMs ?? maxBytes ?? maxEvents) ? expiring : permanent).push(stream);
    }
  }
  return [...expiring, ...permanent];
}

/**
 * Creates or updates a backup of a cluster, with a subdirectory for each stream. A recreated stream gets a new
 * subdirectory. Rejects with POSITION_MISMATCH if the directory holds a backup of another cluster, and with
 * INVALID_ARGUMENT if it has other contents or is in use.
 *
 * @example
 * const options = { ...(await listForBackup(client)), withClientOf, directory: '/backups/cluster' };
 * for await (const result of backUpAll(options)) console.log(result);
 */
export async function* backUpAll(options: BackupAllOptions): AsyncGenerator<StreamBackup, void, undefined> {
  const { streams, catalogue } = options;
  const directory = backupPathOf(options.directory);
  await using _lock = await lockClusterBackup(directory);
  // This run replaces a corrupt list. The manifests still identify the cluster.
  const previous = await unlessDataLoss(readBackupList(directory));
  const backup = new ClusterBackup({ ...options, directory }, previous, await clustersByFolder(directory));
  // Without a majority, each stream's backup first waits for a confirmation that never arrives.
  const atOnce = catalogue?.confirmed === false ? STREAMS_AT_ONCE : 1;
  for (let at = 0, dueMs = 0; at < streams.length; at += atOnce) {
    const results = await Promise.all(streams.slice(at, at + atOnce).map((stream) => backup.copy(stream)));
    if (performance.now() >= dueMs || at + atOnce >= streams.length) {
      await backup.writeList();
      dueMs = performance.now() + LIST_INTERVAL_MS;
    }
    yield* results;
  }
}

class OtherCluster extends FlotillaError {}

class ClusterBackup {
  private readonly options: BackupAllOptions;
  private readonly previous: BackupList | undefined;
  /** The cluster id of each subdirectory that holds a backup. */
  private readonly held = new Map<string, string>();
  /** The number of each stream's newest subdirectory, by the name of its first. */
  private readonly runs = new Map<string, number>();
  private readonly stale: Set<string>;
  private readonly takenAt = new Date().toISOString();
  /** Set once the source is known to match the directory. */
  private clusterId: string | undefined;

  constructor(options: BackupAllOptions, previous: BackupList | undefined, held: Map<string, string>) {
    this.options = options;
    this.previous = previous;
    this.stale = new Set(previous?.stale);
    for (const [folder, clusterId] of held) this.hold(folder, clusterId);
    if (options.catalogue !== undefined) this.requireCluster(options.catalogue.clusterId);
  }

  async copy(summary: StreamSummary): Promise<StreamBackup> {
    const { name: stream } = summary;
    const { folder } = this.newest(listingOf(summary));
    const existed = this.held.has(folder);
    const result = await this.copyInto(folder, stream, undefined);
    if (!existed || !('error' in result) || result.error.code !== 'POSITION_REMOVED') return result;
    const { first, run } = runOfFolder(folder);
    const previous = await BackupFolder.open(join(this.options.directory, folder));
    const continued = await this.copyInto(`${first}.${run + 1}`, stream, previous);
    return 'error' in continued ? continued : { stream, error: await gapError(previous, continued) };
  }

  private async copyInto(folder: string, stream: string, previous: BackupFolder | undefined): Promise<StreamBackup> {
    const directory = join(this.options.directory, folder);
    try {
      const result = await this.options.withClientOf(stream, async (client) => {
        if (this.clusterId === undefined) this.requireCluster(await clusterOf(client));
        return await backUpAfter(previous, { client, stream, directory });
      });
      this.stale.delete(stream);
      return { stream, ...result };
    } catch (error) {
      if (error instanceof OtherCluster) throw error;
      this.stale.add(stream);
      return { stream, error: toFlotillaError(error) };
    } finally {
      // Read the manifest after a failure too, because the copy may have left a valid, shorter backup.
      const manifest = (await BackupFolder.open(directory).catch(ignoreFailure))?.manifest;
      if (manifest !== undefined) this.hold(folder, manifest.clusterId);
    }
  }

  private hold(folder: string, clusterId: string): void {
    const { first, run } = runOfFolder(folder);
    this.held.set(folder, clusterId);
    this.runs.set(first, Math.max(run, this.runs.get(first) ?? 1));
  }

  private newest(listed: ListedStream): ListedStream {
    const { first } = runOfFolder(listed.folder);
    const run = this.runs.get(first) ?? 1;
    return { ...listed, folder: run === 1 ? first : `${first}.${run}` };
  }

  /**
   * Writes the list. A lagging node or a restricted caller must not drop streams from it, or bring back revoked
   * accounts.
   */
  async writeList(): Promise<void> {
    const { clusterId, previous, held, takenAt } = this;
    if (clusterId === undefined) return;
    const { streams, catalogue, directory } = this.options;
    const isBehind = previous?.index !== undefined && previous.index > (catalogue?.index ?? -1);
    const earlier = isBehind ? [...previous.streams, ...(previous.missing ?? [])] : [];
    const current = isBehind && catalogue !== undefined ? [] : streams.map(listingOf);
    const byName = new Map(earlier.map((listed) => [nameOfListed(listed).toLowerCase(), this.newest(listed)]));
    for (const listed of current.map((each) => this.newest(each))) {
      const name = nameOfListed(listed).toLowerCase();
      if (byName.get(name)?.folder !== listed.folder) byName.set(name, listed);
    }
    const copied = catalogue && {
      index: catalogue.index,
      confirmed: catalogue.confirmed,
      accounts: { ...catalogue.accounts, takenAt },
    };
    const backedUp = [...byName.values()].filter(({ folder }) => held.has(folder));
    const folders = new Set(backedUp.map(({ folder }) => folder));
    const known = (previous?.streams ?? []).map((listed) => ({ noticedAt: takenAt, ...this.newest(listed) }));
    await writeBackupList(directory, {
      ...(isBehind ? previous : copied),
      clusterId,
      streams: backedUp,
      deleted: [...(previous?.deleted ?? []), ...known].filter(
        ({ folder }) => held.has(folder) && !folders.has(folder),
      ),
      stale: backedUp.map(nameOfListed).filter((name) => this.stale.has(name)),
      missing: [...byName.values()].filter(({ folder }) => !held.has(folder)),
    });
  }

  private requireCluster(clusterId: string): void {
    const { previous, held } = this;
    const listed = previous?.streams.flatMap(({ folder }) => held.get(folder) ?? []) ?? [];
    const owner = previous?.clusterId ?? listed[0] ?? [...held.values()][0] ?? clusterId;
    if (owner !== clusterId)
      throw new OtherCluster(
        'POSITION_MISMATCH',
        `${this.options.directory} holds a backup of another cluster (${owner}, not ${clusterId}); a restored or ` +
          'recovered cluster also has a new id. Keep this backup, and begin a new one in an empty directory',
      );
    this.clusterId = clusterId;
  }
}

/** The run that meets a gap fails although it continues, so that its scheduler reports the loss. */
async function gapError(previous: BackupFolder, { backup, addedGaps = [] }: BackupRun): Promise<FlotillaError> {
  const first = addedGaps[0];
  const last = addedGaps.at(-1);
  const lost = first && last ? `events ${first.firstCounter} to ${last.lastCounter}` : 'records';
  const { erasureIndex } = checkpointNotesOf(await (await BackupFolder.open(backup.directory)).checkpoint());
  const erasures =
    erasureIndex > tailOf(previous.requireManifest()).index
      ? '. The gap includes an erasure: repeat it with "flotilla erase --backup"'
      : '';
  return new FlotillaError(
    'POSITION_REMOVED',
    `retention has deleted ${lost} before they were backed up: back up more often. The backup continues in ` +
      `${backup.directory}, and the earlier events stay in ${previous.path}${erasures}`,
  );
}

async function clusterOf(client: LogClient): Promise<string> {
  for await (const part of client.readLog()) if (part.kind === 'start') return part.start.clusterId;
  throw new FlotillaError('INTERNAL', 'the log transfer ended before any data arrived');
}
