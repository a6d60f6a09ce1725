import { basename, dirname, join } from 'node:path';
import { SerialQueue } from '../../async/index.ts';
import { FlotillaError, type GroupId, LIMITS, logIndex } from '../../base/index.ts';
import { follows, isSamePosition, type LogRecord, type LogTail, tailAfter } from '../../codecs/index.ts';
import {
  bytesToOpen,
  type Disk,
  isRemoved,
  removeDirectories,
  removedPath,
  replaceFile,
  unlessDataLoss,
} from '../disk/index.ts';
import {
  type CorruptSegmentError,
  checkpointPath,
  headerPath,
  prepareSegment,
  readFooter,
  readHeader,
  Segment,
  segmentName,
  segmentSequenceOf,
} from '../segment/index.ts';
import type { LogParts } from './segment-list.ts';

/*
 * A corrupt sealed segment is rebuilt next to the old one, from its intact records and from records fetched from peers.
 * The records must form an unbroken checksum chain from the old segment's header to the end recorded in its footer, so
 * the result is the same log. The header, which startup has verified, is copied. So is the checkpoint, because the one
 * at the start of the log cannot be rebuilt.
 *
 * 1. Build, fsync and close the new segment in `segments-rebuilding/`. Copy the checkpoint last, because it may have
 *    been written in the meantime.
 * 2. Rename that directory to `segments-rebuilt/`, which marks it as complete.
 * 3. Rename the old segment to `removed-*`.
 * 4. Move the new segment into `segments/`.
 * 5. Delete the old segment.
 *
 * Startup deletes `segments-rebuilding/`. After a crash between steps 3 and 4, it moves the rebuilt segment into place.
 * Otherwise it deletes that too, and the corruption is detected again later.
 *
 * A purge may also copy the following segments into the new one. They are deleted between steps 3 and 4, so startup
 * deletes any segment that the rebuilt one covers.
 */

const SEAL_POLL_MS = 20;

const rebuildingPath = (segmentsPath: string): string => join(dirname(segmentsPath), 'segments-rebuilding');
const rebuiltPath = (segmentsPath: string): string => join(dirname(segmentsPath), 'segments-rebuilt');

/** Changes the records while a segment is rebuilt. A purge uses this to remove erased data. */
export interface Rewriting {
  /** Returns the records to store in place of these. A rejection abandons the rebuild. */
  rewrite(records: readonly LogRecord[]): Promise<readonly LogRecord[]>;
  /** The segments that follow the rewritten one and become part of it, as long as `isAllowed` for each. */
  readonly merge?: { readonly segments: readonly Segment[]; isAllowed(segment: Segment): boolean };
}

/**
 * Repairs the corrupt segments of one log, one at a time. Any read can trigger a repair, whether for a consumer,
 * replication, a search or the scrub.
 */
export class SegmentRepairs {
  private readonly parts: LogParts;
  private readonly inFlight = new Map<string, Promise<boolean>>();
  /** Segments whose last repair failed. They are not retried if there is no other member. */
  private readonly failedRepairs = new Set<string>();
  private readonly queue = new SerialQueue();
  private closed = false;
  /**
   * The index of the replica's last erasure record. Peers that have not applied it may still hold the erased events.
   */
  erasureIndex = logIndex(0);
  /** Called with the records that came from a peer. A rejection abandons the rebuild. */
  onFetched: ((records: readonly LogRecord[]) => Promise<void>) | undefined;
  onRepaired: (() => void) | undefined;

  constructor(parts: LogParts) {
    this.parts = parts;
  }

  /** Whether the log is closed, in which case none of its segments may be reopened. */
  get isClosed(): boolean {
    return this.closed;
  }

  /**
   * Resolves when the read can be retried, because the segment was repaired, removed or replaced. If that does not
   * happen in time, rejects with an error that describes the corruption and how to recover.
   */
  async repairNow(corruption: CorruptSegmentError): Promise<void> {
    const { segments, settings } = this.parts;
    const { clock, repair } = settings;
    const deadlineMs = clock.nowMs() + LIMITS.repairWaitMs;
    if (!corruption.segment.isSealed || corruption.segment.awaitsSeal) await this.sealEarly(corruption, deadlineMs);
    while (repair.source !== undefined) {
      // The segment may have been removed or replaced in the meantime.
      if (this.closed || !segments.includes(corruption.segment) || !corruption.segment.isSealed) return;
      if (this.failedRepairs.has(corruption.segment.directory) && repair.source.isAlone) break;
      if (await this.attempt(corruption)) return;
      if (repair.source.isAlone || clock.nowMs() + LIMITS.repairRetryMs > deadlineMs) break;
      await new Promise<void>((resolve) => clock.after(LIMITS.repairRetryMs, resolve));
    }
    if (repair.source !== undefined) this.requireSpace(corruption.segment);
    throw unrepairableError(corruption);
  }

  /** Seals the open segment using the summary in memory, so that it can be rebuilt like any sealed segment. */
  private async sealEarly(corruption: CorruptSegmentError, deadlineMs: number): Promise<void> {
    const { repair, wakeWriter } = this.parts.settings;
    const { segment } = corruption;
    if (repair.source === undefined || wakeWriter === undefined) throw unrepairableError(corruption);
    this.requireSpace(segment);
    await this.seal(segment, deadlineMs, () => unrepairableError(corruption));
  }

  private async seal(segment: Segment, deadlineMs: number, late: () => FlotillaError): Promise<void> {
    const { clock, wakeWriter } = this.parts.settings;
    if (!segment.awaitsSeal) wakeWriter?.();
    segment.awaitsSeal = true;
    while (segment.awaitsSeal && !segment.isRetired && !this.closed) {
      if (clock.nowMs() > deadlineMs) throw late();
      await new Promise<void>((resolve) => clock.after(SEAL_POLL_MS, resolve));
    }
  }

  /** A write that fails for lack of space would stop the node, and every restart would hit the same corruption. */
  private requireSpace({ directory, bytes }: Segment): void {
    // The copy is written twice: to a write-ahead log and then to a table.
    if (this.parts.settings.repair.disk.hasSpaceFor(2 * bytesToOpen(bytes))) return;
    throw new FlotillaError('DISK_NEARLY_FULL', `${directory} is corrupt, and the disk has no space to repair it`);
  }

  /** Resolves when the repairs that have started so far are finished. */
  get settled(): Promise<unknown> {
    return this.queue.settled;
  }

  /**
   * Rebuilds a segment with rewritten records, after sealing it if necessary. Returns the replacement, or undefined
   * if the segment was removed, truncated or replaced meanwhile.
   */
  async rewrite(segment: Segment, rewriting: Rewriting): Promise<Segment | undefined> {
    const { path, segments, settings } = this.parts;
    const last = rewriting.merge?.segments.at(-1) ?? segment;
    if (last === segments.newest) {
      const late = (): FlotillaError => new FlotillaError('NOT_READY', `${last.directory} is not sealed yet`);
      await this.seal(last, settings.clock.nowMs() + LIMITS.repairWaitMs, late);
    }
    return await this.queue.run(async () => {
      if (this.closed || !segments.includes(segment) || last === segments.newest) return undefined;
      try {
        return (await this.rebuild(segment, rewriting)).replacement;
      } catch (error) {
        if (!(error instanceof FlotillaError) || error.code === 'INTERNAL') throw error;
        await discardRebuilt(path, settings.disk);
        if (error.code === 'CANCELLED') return undefined;
        throw error;
      }
    });
  }

  /** Waits for running repairs and prevents new ones. */
  async close(): Promise<void> {
    this.closed = true;
    await Promise.all([...this.inFlight.values(), this.queue.settled]);
  }

  private attempt(corruption: CorruptSegmentError): Promise<boolean> {
    const { directory } = corruption.segment;
    return this.inFlight.getOrInsertComputed(directory, () =>
      this.queue.run(() => this.repair(corruption)).finally(() => this.inFlight.delete(directory)),
    );
  }

  /** Never rejects, because a failed write stops the node. */
  private async repair(corruption: CorruptSegmentError): Promise<boolean> {
    const { settings } = this.parts;
    const { observer } = settings.repair;
    const { segment } = corruption;
    const { group, directory, before, tail } = segment;
    if (!this.failedRepairs.has(directory)) observer.damaged(group, directory, corruption);
    try {
      const { fetched } = await this.rebuild(segment);
      this.failedRepairs.delete(directory);
      observer.repaired(group, directory, { from: before.index + 1, to: tail.index, fetched });
      this.onRepaired?.();
      return true;
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code === 'INTERNAL') settings.onFailure(error);
      else if (error.code !== 'CANCELLED') {
        this.failedRepairs.add(directory);
        observer.notRepaired(group, directory, error.message);
      }
      return false;
    }
  }

  /**
   * Rebuilds a segment (steps 1 to 5 at the top of this file). `fetched` is the number of records that came from peers.
   */
  private async rebuild(
    damaged: Segment,
    rewriting?: Rewriting,
  ): Promise<{ fetched: number; replacement: Segment | undefined }> {
    const { path: segmentsPath, segments, removals, settings } = this.parts;
    const { disk } = settings;
    const { directory, header } = damaged;
    const merged = rewriting?.merge?.segments ?? [];
    const sources = [damaged, ...merged];
    const tails = sources.map(({ tail }) => tail);
    // A segment that was truncated and sealed again has a different tail.
    const isObsolete = (): boolean =>
      this.closed ||
      sources.some(({ isSealed, isRetired, tail }, at) => !isSealed || isRetired || tail !== tails[at]) ||
      merged.some((each) => rewriting?.merge?.isAllowed(each) !== true);
    await discardRebuilt(segmentsPath, disk);
    this.requireSpace(damaged);
    await disk.makeDirectory(rebuildingPath(segmentsPath));
    const prepared = await prepareSegment(rebuildingPath(segmentsPath), header.sequence, settings);
    const rebuilt = await Segment.begin(prepared, header);
    let fetched = 0;
    try {
      for (const source of sources) fetched += await this.copyRecords(source, rebuilt, isObsolete, rewriting);
      await rebuilt.seal();
      if (rewriting !== undefined) await rebuilt.settle();
    } finally {
      // LevelDB keeps using the path that it was opened with, so it must be closed before the rename.
      await rebuilt.retire();
    }
    let replacement: Segment | undefined;
    await removals.run(async () => {
      if (isObsolete()) return await discardRebuilt(segmentsPath, disk);
      await Promise.all(sources.map((source) => source.retire()));
      await replaceSegment(segmentsPath, segmentName(header.sequence), merged, disk);
      replacement = Segment.existing(directory, header, settings, rebuilt);
      segments.replace(damaged, replacement, merged);
    });
    return { fetched, replacement };
  }

  /** Throws DATA_LOSS if no reachable node has a required record. */
  private async copyRecords(
    damaged: Segment,
    rebuilt: Segment,
    isObsolete: () => boolean,
    rewriting?: Rewriting,
  ): Promise<number> {
    const { source } = this.parts.settings.repair;
    const requireWanted = (): void => {
      if (isObsolete()) throw new FlotillaError('CANCELLED', `${damaged.directory} is no longer needed`);
    };
    const end = damaged.tail;
    let fetched = 0;
    while (rebuilt.tail.index < end.index) {
      requireWanted();
      const { tail } = rebuilt;
      const next = logIndex(tail.index + 1);
      // A read stops before the first corrupt record.
      const held = await unlessDataLoss(damaged.read(next, end.index, LIMITS.readChunkBytes));
      let records = contiguousPrefix(tail, held ?? []);
      if (records.length === 0) {
        requireWanted();
        records = contiguousPrefix(
          tail,
          (await source?.fetch(damaged.group, next, end.index, this.erasureIndex)) ?? [],
        );
        fetched += records.length;
        if (records.some(({ purgedBy }) => purgedBy !== undefined)) await this.onFetched?.(records);
      }
      if (records.length === 0) throw new FlotillaError('DATA_LOSS', `no reachable node has record ${next}`);
      await rebuilt.write(tail, rewriting === undefined ? records : await rewriting.rewrite(records));
    }
    const { tail } = rebuilt;
    if (!isSamePosition(end, tail) || tail.nextCounter !== end.nextCounter)
      throw new FlotillaError(
        'DATA_LOSS',
        `the rebuilt segment ends with record ${tail.index}, which does not match its footer`,
      );
    return fetched;
  }
}

/** Returns the longest prefix of `records` that continues the log after `before`. */
function contiguousPrefix(before: LogTail, records: readonly LogRecord[]): LogRecord[] {
  let tail = before;
  const broken = records.findIndex((record) => {
    if (!follows(tail, record)) return true;
    tail = tailAfter(record);
    return false;
  });
  return records.slice(0, broken === -1 ? records.length : broken);
}

/**
 * Moves the rebuilt segment into place (the end of step 1, and steps 2 to 5, at the top of this file). The old segment
 * must be closed, and no other removal may run concurrently.
 */
async function replaceSegment(
  segmentsPath: string,
  name: string,
  merged: readonly Segment[],
  disk: Disk,
): Promise<void> {
  for (const pathIn of [headerPath, checkpointPath]) {
    const content = await disk.readFile(pathIn(join(segmentsPath, name)));
    if (content !== undefined) await replaceFile(disk, pathIn(join(rebuildingPath(segmentsPath), name)), content);
  }
  await disk.rename(rebuildingPath(segmentsPath), rebuiltPath(segmentsPath));
  await disk.syncDirectory(dirname(segmentsPath));
  const old = removedPath(join(segmentsPath, name));
  await disk.remove(old);
  await disk.rename(join(segmentsPath, name), old);
  await disk.syncDirectory(segmentsPath);
  if (merged.length > 0) await removeDirectories(disk, ...merged.map(({ directory }) => directory));
  await moveRebuiltIntoPlace(segmentsPath, name, disk);
  await disk.remove(old);
}

async function moveRebuiltIntoPlace(segmentsPath: string, name: string, disk: Disk): Promise<void> {
  const rebuilt = rebuiltPath(segmentsPath);
  await disk.rename(join(rebuilt, name), join(segmentsPath, name));
  await disk.syncDirectory(segmentsPath);
  await disk.syncDirectory(rebuilt);
  await disk.remove(rebuilt);
}

async function discardRebuilt(segmentsPath: string, disk: Disk): Promise<void> {
  await disk.remove(rebuildingPath(segmentsPath));
  await disk.remove(rebuiltPath(segmentsPath));
}

/** Completes or rolls back a repair that a crash interrupted. */
export async function recoverRebuild(segmentsPath: string, group: GroupId, disk: Disk): Promise<void> {
  const names = await disk.list(dirname(segmentsPath));
  const rebuilt = rebuiltPath(segmentsPath);
  if (names.includes(basename(rebuilt)) && names.includes('segments')) {
    const segments = await disk.list(segmentsPath);
    const whole = (await disk.list(rebuilt)).find((name) => segmentSequenceOf(name) !== undefined);
    const isAwaited =
      whole !== undefined &&
      !segments.includes(whole) &&
      segments.some((name) => isRemoved(name) && name.endsWith(whole));
    if (isAwaited) {
      await removeMerged(segmentsPath, group, whole, disk);
      await moveRebuiltIntoPlace(segmentsPath, whole, disk);
    }
  }
  await discardRebuilt(segmentsPath, disk);
}

/** Deletes the later segments whose records are in the rebuilt segment `whole`. */
async function removeMerged(segmentsPath: string, group: GroupId, whole: string, disk: Disk): Promise<void> {
  const footer = await unlessDataLoss(readFooter(disk, join(rebuiltPath(segmentsPath), whole)));
  for (const name of await disk.list(segmentsPath)) {
    const sequence = segmentSequenceOf(name);
    const directory = join(segmentsPath, name);
    if (sequence === undefined || name < whole) continue;
    const header = await readHeader(disk, directory, group, sequence);
    if (header && footer && header.before.index < footer.tail.index) await removeDirectories(disk, directory);
  }
}

function unrepairableError(corruption: CorruptSegmentError): FlotillaError {
  const { before, tail, directory } = corruption.segment;
  // Report event counters, because clients do not know record indexes.
  const events =
    tail.nextCounter === before.nextCounter
      ? 'which hold no events'
      : `the events ${before.nextCounter} to ${tail.nextCounter - 1}`;
  return new FlotillaError(
    'DATA_LOSS',
    `${corruption.message}. The corruption is within records ${before.index + 1} to ${tail.index} of ${directory}, ` +
      `${events}, and no other node could supply a copy; earlier and later records are still served. Stop the ` +
      'node and run "flotilla verify" for details, or restore a backup with "flotilla restore"; see ' +
      'docs/operations/recovery.md',
    { cause: corruption },
  );
}
