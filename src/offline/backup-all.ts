import { join, resolve } from 'node:path';
import { FlotillaError, toFlotillaError } from '../base/index.js';
import type { FlotillaClient, StreamSummary } from '../client/index.js';
import { makeDirectories } from '../storage/directory/index.js';
import { readCheckedFile, replaceCheckedFile } from '../storage/disk/index.js';
import { nodeDisk } from '../storage/level/index.js';
import { type BackupRun, backUp } from './backup.js';
import { BackupFolder } from './backup-folder.js';

/** Which of the folders beside it are of streams that there were; no stream can have its name. */
const LIST = '@streams';

interface BackupList {
  /** `replicas`: how many the stream had. */
  readonly streams: readonly { readonly folder: string; readonly replicas: number }[];
}

export interface BackupAllOptions {
  readonly streams: readonly StreamSummary[];
  /** Calls `run` with a client for the given stream. */
  readonly withClientOf: (
    stream: string,
    run: (client: Pick<FlotillaClient, 'readLog'>) => Promise<BackupRun>,
  ) => Promise<BackupRun>;
  readonly directory: string;
}

/** The result of backing up one stream. */
export type StreamBackup =
  | ({ readonly stream: string } & BackupRun)
  | { readonly stream: string; readonly error: FlotillaError };

/**
 * Creates or updates a backup of each stream in turn, each in a separate subdirectory. A recreated stream gets a new
 * subdirectory.
 */
export async function* backUpAll(options: BackupAllOptions): AsyncGenerator<StreamBackup, void, undefined> {
  const { streams, withClientOf } = options;
  const parent = resolve(options.directory);
  await makeDirectories(parent);
  if ((await BackupFolder.open(parent)).manifest !== undefined)
    throw new FlotillaError(
      'INVALID_ARGUMENT',
      `${parent} is a single-stream backup; use another directory to back up all streams`,
    );
  const held: BackupList['streams'][number][] = [];
  for (const { name: stream, incarnation, actorIds } of streams) {
    const folder = `${stream}@${incarnation.slice(0, 8)}`;
    const directory = join(parent, folder);
    try {
      yield { stream, ...(await withClientOf(stream, (client) => backUp({ client, stream, directory }))) };
    } catch (error) {
      yield { stream, error: toFlotillaError(error) };
    }
    // What an earlier run has brought counts where this one fails.
    const { manifest } = await BackupFolder.open(directory).catch(() => ({ manifest: undefined }));
    if (manifest !== undefined) held.push({ folder, replicas: actorIds.length });
  }
  const list: BackupList = { streams: held };
  await replaceCheckedFile(nodeDisk, join(parent, LIST), list);
}

/** Lists the stream backups from the latest run, or returns undefined if this is not a backup of all streams. */
export async function backupsIn(directory: string): Promise<{ path: string; replicas: number }[] | undefined> {
  const parent = resolve(directory);
  const list = await readCheckedFile<BackupList>(nodeDisk, join(parent, LIST));
  return list?.streams.map(({ folder, replicas }) => ({ path: join(parent, folder), replicas }));
}
