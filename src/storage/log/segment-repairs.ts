import { basename, dirname, join } from 'node:path';
import { FlotillaError, LIMITS, logIndex } from '../../base/index.js';
import { follows, isSamePlace, type LogRecord, type LogTail, tailAfter } from '../../wire/index.js';
import { bytesToOpen, type Disk, isRemoved, removedPath, replaceFile, unlessDamaged } from '../disk/index.js';
import {
  checkpointPath,
  headerPath,
  prepareSegment,
  Segment,
  type SegmentDamage,
  segmentName,
  segmentSequenceOf,
} from '../segment/index.js';
import type { LogParts } from './segment-list.js';

/*
 * A damaged sealed segment is built anew beside the old one, from the records
 * in it that are sound and from those that other nodes have. Every record must
 * continue the one before it, from the header of the old segment to the end that
 * its footer names: the checksums are chained, so it can only be the very same
 * log. The header itself, which the start has verified, is copied, and so is the
 * checkpoint beside it: that of the log's begin can't be made again.
 *
 * 1. the new segment is made in `segments-rebuilding/`, durably, and closed; the
 *    checkpoint, which may have been written meanwhile, comes last;
 * 2. that directory becomes `segments-rebuilt/`: from here on what is in it is whole;
 * 3. the old segment gets a name that begins with `removed-`;
 * 4. the new one takes its place in `segments/`;
 * 5. what is left of the old one goes.
 *
 * A start removes `segments-rebuilding/`. What was whole takes its place where
 * the old one is gone (a crash between 3 and 4), and else goes, too: the damage
 * is found again.
 */

const SEAL_POLL_MS = 20;

const rebuildingPath = (segmentsPath: string): string => join(dirname(segmentsPath), 'segments-rebuilding');
const rebuiltPath = (segmentsPath: string): string => join(dirname(segmentsPath), 'segments-rebuilt');

/**
 * Repairs the damaged segments of one log, one at a time, for any reader that meets the damage: a consumer, the
 * leader that replicates, a search, the scrub.
 */
export class SegmentRepairs {
  private readonly parts: LogParts;
  private readonly underWay = new Map<string, Promise<boolean>>();
  /** What could not be repaired when it was last tried; where there is no other member, it is not tried again. */
  private readonly hopeless = new Set<string>();
  private last: Promise<unknown> = Promise.resolve();
  private closed = false;

  constructor(parts: LogParts) {
    this.parts = parts;
  }

  /** The log is closed: nothing of it may be opened again. */
  get isClosed(): boolean {
    return this.closed;
  }

  /**
   * Resolves when the segment can be read again, or another look will tell what stands there by now. Rejects with the
   * damage, and what can be done, where that does not come in time.
   */
  async mend(damage: SegmentDamage): Promise<void> {
    const { segments, settings } = this.parts;
    const { clock, healing } = settings;
    const deadlineMs = clock.nowMs() + LIMITS.repairWaitMs;
    if (!damage.segment.isSealed || damage.segment.awaitsSeal) await this.sealEarly(damage, deadlineMs);
    while (healing.source !== undefined) {
      // It may have been removed, or another may have taken its place.
      if (this.closed || !segments.includes(damage.segment) || !damage.segment.isSealed) return;
      if (this.hopeless.has(damage.segment.directory) && healing.source.isAlone) break;
      if (await this.attempt(damage)) return;
      if (healing.source.isAlone || clock.nowMs() + LIMITS.repairRetryMs > deadlineMs) break;
      await new Promise<void>((resolve) => clock.after(LIMITS.repairRetryMs, resolve));
    }
    if (healing.source !== undefined) this.requireSpace(damage.segment);
    throw beyondRepair(damage);
  }

  /** The open segment's footer is still known from memory, so once sealed, it can be rebuilt like any other. */
  private async sealEarly(damage: SegmentDamage, deadlineMs: number): Promise<void> {
    const { clock, healing, wakeWriter } = this.parts.settings;
    const { segment } = damage;
    if (healing.source === undefined || wakeWriter === undefined) throw beyondRepair(damage);
    this.requireSpace(segment);
    if (!segment.awaitsSeal) wakeWriter();
    segment.awaitsSeal = true;
    while (segment.awaitsSeal && !segment.isRetired && !this.closed) {
      if (clock.nowMs() > deadlineMs) throw beyondRepair(damage);
      await new Promise<void>((resolve) => clock.after(SEAL_POLL_MS, resolve));
    }
  }

  /** A write that finds no space would stop the node, and each start would meet the same damage. */
  private requireSpace({ directory, bytes }: Segment): void {
    // The copy stands in a write-ahead log first, and then in a table.
    if (this.parts.settings.healing.disk.hasSpaceFor(2 * bytesToOpen(bytes))) return;
    throw new FlotillaError('DISK_NEARLY_FULL', `${directory} is corrupt, and the disk has no space to repair it`);
  }

  /** Waits for what is under way, and begins nothing more. */
  async close(): Promise<void> {
    this.closed = true;
    await Promise.all(this.underWay.values());
  }

  private attempt(damage: SegmentDamage): Promise<boolean> {
    const { directory } = damage.segment;
    let attempt = this.underWay.get(directory);
    if (attempt === undefined) {
      attempt = this.last.then(() => this.repair(damage)).finally(() => this.underWay.delete(directory));
      this.underWay.set(directory, attempt);
      this.last = attempt;
    }
    return attempt;
  }

  /** Never rejects: a write that fails stops the node. */
  private async repair(damage: SegmentDamage): Promise<boolean> {
    const { settings } = this.parts;
    const { observer } = settings.healing;
    const { segment } = damage;
    const { group, directory, before, tail } = segment;
    if (!this.hopeless.has(directory)) observer.damaged(group, directory, damage);
    try {
      const fetched = await this.rebuild(segment);
      this.hopeless.delete(directory);
      observer.repaired(group, directory, { from: before.index + 1, to: tail.index, fetched });
      return true;
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code === 'INTERNAL') settings.onFailure(error);
      else if (error.code !== 'CANCELLED') {
        this.hopeless.add(directory);
        observer.notRepaired(group, directory, error.message);
      }
      return false;
    }
  }

  /** Steps 1 to 5. Resolves with how many records came from other nodes. */
  private async rebuild(damaged: Segment): Promise<number> {
    const { path: segmentsPath, segments, removals, settings } = this.parts;
    const { disk } = settings;
    const { tail, directory, header } = damaged;
    // Truncated and sealed anew, it ends with another record.
    const isObsolete = (): boolean => this.closed || !damaged.isSealed || damaged.isRetired || damaged.tail !== tail;
    await discardRebuilt(segmentsPath, disk);
    this.requireSpace(damaged);
    await disk.makeDirectory(rebuildingPath(segmentsPath));
    const prepared = await prepareSegment(rebuildingPath(segmentsPath), header.sequence, settings);
    const rebuilt = await Segment.begin(prepared, header);
    let fetched: number;
    try {
      fetched = await this.copyRecords(damaged, rebuilt, isObsolete);
      await rebuilt.seal();
    } finally {
      // LevelDB keeps the path that it was opened with: it must not be open while the directory gets its name.
      await rebuilt.retire();
    }
    await removals.run(async () => {
      if (isObsolete()) return await discardRebuilt(segmentsPath, disk);
      await damaged.retire();
      await replaceSegment(segmentsPath, segmentName(header.sequence), disk);
      const mended = Segment.existing(directory, header, settings, rebuilt);
      segments.replace(damaged, mended);
    });
    return fetched;
  }

  /** DATA_LOSS where no node has a record that is needed. */
  private async copyRecords(damaged: Segment, rebuilt: Segment, isObsolete: () => boolean): Promise<number> {
    const { source } = this.parts.settings.healing;
    const requireWanted = (): void => {
      if (isObsolete()) throw new FlotillaError('CANCELLED', `${damaged.directory} is no longer needed`);
    };
    const end = damaged.tail;
    let fetched = 0;
    while (rebuilt.tail.index < end.index) {
      requireWanted();
      const { tail } = rebuilt;
      const next = logIndex(tail.index + 1);
      // A read ends before the first damaged record.
      const held = await unlessDamaged(damaged.read(next, end.index, LIMITS.readChunkBytes));
      let records = continuing(tail, held ?? []);
      if (records.length === 0) {
        requireWanted();
        records = continuing(tail, (await source?.fetch(damaged.group, next, end.index)) ?? []);
        fetched += records.length;
      }
      if (records.length === 0) throw new FlotillaError('DATA_LOSS', `no reachable node has record ${next}`);
      await rebuilt.write(tail, records);
    }
    const { tail } = rebuilt;
    if (!isSamePlace(end, tail) || tail.nextCounter !== end.nextCounter)
      throw new FlotillaError(
        'DATA_LOSS',
        `the rebuilt segment ends with record ${tail.index}, which does not match its footer`,
      );
    return fetched;
  }
}

/** As far as each continues the one before it. */
function continuing(before: LogTail, records: readonly LogRecord[]): LogRecord[] {
  let tail = before;
  const broken = records.findIndex((record) => {
    if (!follows(tail, record)) return true;
    tail = tailAfter(record);
    return false;
  });
  return records.slice(0, broken === -1 ? records.length : broken);
}

/**
 * The rest of step 1, and steps 2 to 5. Nothing of the old segment may be open, and nothing else be removed from the
 * log meanwhile.
 */
async function replaceSegment(segmentsPath: string, name: string, disk: Disk): Promise<void> {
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
  await takePlace(segmentsPath, name, disk);
  await disk.remove(old);
}

async function takePlace(segmentsPath: string, name: string, disk: Disk): Promise<void> {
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

/** Finishes or undoes what a crash interrupted. */
export async function recoverRebuild(segmentsPath: string, disk: Disk): Promise<void> {
  const names = await disk.list(dirname(segmentsPath));
  const rebuilt = rebuiltPath(segmentsPath);
  if (names.includes(basename(rebuilt)) && names.includes('segments')) {
    const segments = await disk.list(segmentsPath);
    const whole = (await disk.list(rebuilt)).find((name) => segmentSequenceOf(name) !== undefined);
    const isAwaited =
      whole !== undefined &&
      !segments.includes(whole) &&
      segments.some((name) => isRemoved(name) && name.endsWith(whole));
    if (isAwaited) await takePlace(segmentsPath, whole, disk);
  }
  await discardRebuilt(segmentsPath, disk);
}

function beyondRepair(damage: SegmentDamage): FlotillaError {
  const { before, tail, directory } = damage.segment;
  // Readers know counters, not records.
  const events =
    tail.nextCounter === before.nextCounter
      ? 'which hold no events'
      : `the events ${before.nextCounter} to ${tail.nextCounter - 1}`;
  return new FlotillaError(
    'DATA_LOSS',
    `${damage.message}. The corruption is within records ${before.index + 1} to ${tail.index} of ${directory}, ` +
      `${events}, and no other node could supply a copy; earlier and later records are still served. Stop the ` +
      'node and run "flotilla verify" for details, or restore a backup with "flotilla restore"; see ' +
      'docs/operations/recovery.md',
    { cause: damage },
  );
}
