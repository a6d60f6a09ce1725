import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { BackupFolder, BackupWriter, lockBackupFolder } from '../../../backup/directory/index.ts';
import { FlotillaError, type GroupId, groupId, invalidArgument } from '../../../base/index.ts';
import {
  batchesOf,
  type EventJson,
  encodeCheckpoint,
  eventsOf,
  eventToJson,
  SUPPORTED_VERSIONS,
  tailAfter,
} from '../../../codecs/index.ts';
import { ERASED_NAMESPACE } from '../../../event/index.ts';
import { type CatalogueEntry, streamNamed, streamOf } from '../../../state-machines/cluster/index.ts';
import { LinkCollection } from '../../../stream/index.ts';
import { ancestryRecord } from '../../ancestry-record.ts';
import { type StoppedNodeAddress, withLockedNode } from '../../locked-node.ts';
import { LOST_NAMESPACE } from './placeholders.ts';
import { incarnationIn } from './replica-copy.ts';
import { type Sources, withSources } from './replica-folder.ts';
import type { SalvagedLog } from './salvaged-log.ts';
import { type Assessment, assess, checkpointOf, type StreamLoss } from './stream-loss.ts';
import { logOf, surveyCluster } from './survey.ts';

export interface SalvageOptions extends StoppedNodeAddress {
  /** The stream's name, or its Raft group id. */
  readonly stream: string | number;
  /** Additional data directories of stopped nodes, or directories of quarantined replicas. */
  readonly from?: readonly string[] | undefined;
  /** A new or empty directory in which to write the stream as a backup. */
  readonly backupDirectory?: string | undefined;
  /** Receives the readable events in order. Resolves with false to skip the rest. */
  readonly onEvents?: ((events: readonly EventJson[]) => Promise<boolean>) | undefined;
}

export interface SalvagedStream {
  readonly stream: string;
  /** The directory of the most up-to-date replica. */
  readonly source: string;
  readonly firstCounter: number;
  readonly lastCounter: number;
  /** The number of readable events. */
  readonly events: number;
  readonly loss: StreamLoss;
}

/**
 * Reads every readable event of a stream from a stopped node's current and quarantined replicas, and reports which are
 * missing. It changes nothing in the node's directory. Rejects with NOT_FOUND if there is no replica.
 *
 * @example
 * const { loss } = await salvageStream({ dataDir: './data', actor: 1, stream: 'orders', backupDirectory: './saved' });
 */
export function salvageStream(options: SalvageOptions): Promise<SalvagedStream> {
  const { from, backupDirectory, onEvents } = options;
  return withLockedNode(options, ({ path }) =>
    withSources(path, { from, includesSiblings: false }, async (sources) => {
      const { name: stream, group, incarnation } = await entryOf(sources, options.stream);
      const log = await logOf(sources, group, incarnation);
      if (log === undefined)
        throw new FlotillaError('NOT_FOUND', `${path} has no replica of stream ${stream}; add other nodes with --from`);
      const { firstCounter, lastCounter, ancestry, hasLinks, loss } = await assess(log);
      if (backupDirectory !== undefined) {
        const known = incarnationIn(log.best.view) ?? incarnation;
        const ancestor = known === '' ? undefined : known;
        await writeBackup(resolve(backupDirectory), log, { stream, clusterId: sources.clusterId ?? '', ancestor });
      }
      if (onEvents !== undefined) await sendEvents(log, { firstCounter, hasLinks }, onEvents);
      const missing = loss.missing.reduce((sum, range) => sum + range.lastCounter - range.firstCounter + 1, 0);
      const events = ancestry.count(firstCounter, lastCounter) - missing;
      return { stream, source: log.best.view.path, firstCounter, lastCounter, events, loss };
    }),
  );
}

async function entryOf(sources: Sources, stream: string | number): Promise<CatalogueEntry> {
  const { state } = await surveyCluster(sources);
  if (typeof stream === 'number') {
    if (!Number.isSafeInteger(stream) || stream < 1)
      throw invalidArgument(`stream: ${stream} is not a stream's Raft group`);
    const group: GroupId = groupId(stream);
    return streamOf(state, group) ?? { name: `recovered-${group}`, group, incarnation: '' };
  }
  const entry = streamNamed(state, stream);
  if (entry !== undefined) return entry;
  throw new FlotillaError(
    'NOT_FOUND',
    `stream ${JSON.stringify(stream)} is not in the catalogue; if it was deleted, select its folder with --raft-group`,
  );
}

async function sendEvents(
  log: SalvagedLog,
  { firstCounter, hasLinks }: Pick<Assessment, 'firstCounter' | 'hasLinks'>,
  onEvents: NonNullable<SalvageOptions['onEvents']>,
): Promise<void> {
  const links = new LinkCollection();
  if (hasLinks) for await (const { record } of log.records()) links.add(record);
  for await (const { record } of log.records()) {
    if (record.kind !== 'events') continue;
    const events = batchesOf(record)
      .flatMap((batch) => eventsOf(batch))
      .filter(
        ({ id, namespace }) =>
          id.counter >= firstCounter && namespace !== LOST_NAMESPACE && namespace !== ERASED_NAMESPACE,
      );
    links.applyTo(events);
    if (events.length > 0 && !(await onEvents(events.map(eventToJson)))) return;
  }
}

interface BackupSubject {
  readonly stream: string;
  readonly clusterId: string;
  /** The incarnation to record as an ancestor, so that its erasure lists and checkpoints apply. */
  readonly ancestor: string | undefined;
}

async function writeBackup(
  path: string,
  log: SalvagedLog,
  { stream, clusterId, ancestor }: BackupSubject,
): Promise<void> {
  await using _lock = await lockBackupFolder(path);
  const folder = await BackupFolder.open(path);
  if (folder.manifest !== undefined)
    throw invalidArgument(`${path} already holds a backup; specify an empty or new directory`);
  // Use a random incarnation that no stream has, so that `flotilla backup` refuses to extend a log that may have
  // gaps.
  const incarnation = randomBytes(16).toString('hex');
  const checkpoint = encodeCheckpoint(checkpointOf(log, incarnation));
  const subject = { stream, clusterId, incarnation };
  const writer = await BackupWriter.begin({ folder, subject, checkpoint, activeVersion: SUPPORTED_VERSIONS.highest });
  let tail = log.start.before;
  for await (const { record } of log.records()) {
    await writer.add(record);
    tail = tailAfter(record);
  }
  // The restore adds the gap.
  if (ancestor !== undefined) await writer.add(ancestryRecord(tail, [ancestor], tail.nextCounter));
  await writer.finish(false);
}
