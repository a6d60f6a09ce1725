import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { type ByteBudget, type ErrorCode, type Evictable, FlotillaError, firstWhere } from '../../base/index.js';
import type { NamespaceFilter } from '../../event/index.js';
import type { Lineage, NamedEvent, NamespaceCursor, NamespaceRange } from '../../stream/index.js';
import { isSamePlace, type LogPlace } from '../../wire/index.js';
import { type Disk, type DiskFile, unlessDamaged } from '../disk/index.js';
import { buildIndex, type IndexedSegment } from './build-index.js';
import {
  type DirectoryBlock,
  decodeHeader,
  decodeTop,
  type Extent,
  INDEX_HEADER_BYTES,
  type IndexHeader,
  type IndexTop,
  type NamespaceRow,
  rowsOf,
} from './index-layout.js';
import type { Pace } from './indexer.js';
import type { JointFilter, JointFilters } from './joint-filter.js';
import { type FilterKeys, keysOf, NameFilter, NameFilterWriter } from './name-filter.js';
import { addChildren, mayHoldChildren } from './parent-tables.js';
import type { Stretch } from './stretches.js';

/** One read of {@link IndexFile.verify}. */
const VERIFY_BYTES = 64 * 1024;

/** A directory that is no larger, with the top behind it, comes in one read with that. */
const SMALL_DIRECTORY_BYTES = 64 * 1024;

/** An index that is open for reading. Everything but the header is read when it is asked for. */
export class IndexFile {
  private readonly header: IndexHeader;
  private readonly file: DiskFile;
  /** Directory and top, where they were read together. */
  private held: { readonly offset: number; readonly bytes: Uint8Array } | undefined;

  private constructor(file: DiskFile, header: IndexHeader) {
    this.file = file;
    this.header = header;
  }

  /** Undefined where there is none that knows exactly the records up to `tail`. */
  static async open(disk: Disk, path: string, tail: LogPlace): Promise<IndexFile | undefined> {
    const file = await disk.openFile(path);
    if (file === undefined) return undefined;
    const header = decodeHeader(await file.read(INDEX_HEADER_BYTES));
    if (header !== undefined && isSamePlace(tail, header.tail)) return new IndexFile(file, header);
    await file.close();
    return undefined;
  }

  async top(): Promise<IndexTop> {
    const { topAt, topBytes, directoryAt } = this.header;
    const length = topAt + topBytes - directoryAt;
    if (length <= SMALL_DIRECTORY_BYTES)
      this.held = { offset: directoryAt, bytes: await this.bytes({ offset: directoryAt, length }) };
    return decodeTop(await this.bytes({ offset: topAt, length: topBytes }));
  }

  /** The rows of a block, ascending. */
  async rows(block: DirectoryBlock): Promise<NamespaceRow[]> {
    return rowsOf(await this.bytes(block));
  }

  /** The keys of its filter, made anew from the directory: two hashes each. */
  async hashes(pace: Pace): Promise<readonly number[]> {
    const names = new NameFilterWriter();
    for (const block of (await this.top()).blocks) {
      for (const { name } of await this.rows(block)) names.add(name);
      if (pace.isDue) await pace.rest();
    }
    return names.hashes;
  }

  /** The newest event behind a counter that has one of some namespaces. */
  async newest(top: IndexTop, wanted: NamespaceFilter, afterCounter: number): Promise<NamedEvent | undefined> {
    let newest: NamedEvent | undefined;
    const prefixes = wanted.names ?? wanted.prefixes;
    for (const block of new Set(prefixes.flatMap((prefix) => blocksFor(top, Buffer.from(prefix))))) {
      for (const { name, last } of await this.rows(block)) {
        if (last.counter <= (newest?.id.counter ?? afterCounter)) continue;
        const namespace = name.toString();
        if (wanted.matches(namespace)) newest = { namespace, id: last };
      }
    }
    return newest;
  }

  /** Which events may have children here; undefined: none. */
  get parents(): readonly Stretch[] | undefined {
    return this.header.parents?.stretches;
  }

  /** Adds what the events of a lineage caused here. */
  async addChildren(lineage: Lineage): Promise<void> {
    const { parents } = this.header;
    if (parents !== undefined) await addChildren(lineage, parents, (extent) => this.bytes(extent));
  }

  /** The bytes as they stand in the file: the reader checks them. */
  async bytes({ offset, length }: Extent): Promise<Uint8Array> {
    const { held } = this;
    if (held !== undefined && offset >= held.offset && offset + length <= held.offset + held.bytes.byteLength)
      return held.bytes.subarray(offset - held.offset, offset - held.offset + length);
    const bytes = await this.file.read(length, offset);
    if (bytes.byteLength === length) return bytes;
    throw new FlotillaError('DATA_LOSS', `a namespace index ends at byte ${offset + bytes.byteLength}`);
  }

  /** Reads all of it. Throws DATA_LOSS where a byte is not what was written. */
  async verify(): Promise<void> {
    const { topAt, topBytes, checksum } = this.header;
    const end = topAt + topBytes;
    let found = 0;
    for (let offset = INDEX_HEADER_BYTES; offset < end; offset += VERIFY_BYTES) {
      found = crc32(await this.bytes({ offset, length: Math.min(VERIFY_BYTES, end - offset) }), found);
    }
    if (found !== checksum) throw new FlotillaError('DATA_LOSS', 'a namespace index is damaged');
  }

  close(): Promise<void> {
    return this.file.close();
  }
}

/** Runs an action with the index open; undefined where there is none. */
export type WithIndex = <Result>(action: (file: IndexFile) => Promise<Result>) => Promise<Result | undefined>;

/** The blocks that may hold names with this prefix, from `after` on where that is given. */
export function blocksFor({ blocks }: IndexTop, prefix: Buffer, after: Buffer = prefix): readonly DirectoryBlock[] {
  const start = Buffer.compare(after, prefix) > 0 ? after : prefix;
  const first = firstWhere(blocks, ({ firstName }) => Buffer.compare(Buffer.from(firstName), start) > 0) - 1;
  const end = firstWhere(
    blocks,
    ({ firstName }) => Buffer.compare(Buffer.from(firstName).subarray(0, prefix.byteLength), prefix) > 0,
  );
  return blocks.slice(Math.max(0, first), end);
}

/**
 * What is known of a segment's index: `missing` also where it is damaged, `impossible` where its records can't be read.
 */
type State = 'unknown' | 'present' | 'missing' | 'impossible';

export const namespacesPath = (directory: string): string => join(directory, 'namespaces');

/** What a segment's index says of the newest event of some namespaces; no event: none of them is there. */
export interface Newest {
  readonly event: NamedEvent | undefined;
}

/** The `namespaces` file of one segment. */
export class SegmentNamespaces implements Evictable {
  private readonly disk: Disk;
  /** What the filters of all segments may take in memory. */
  private readonly filters: ByteBudget;
  private readonly path: string;
  private readonly segment: IndexedSegment;
  /** Called where a reader would have had use for what {@link ensure} makes. */
  private readonly onMissing: () => void;
  private state: State = 'unknown';
  private making: { readonly pace: Pace; readonly done: Promise<void> } | undefined;
  private filter: NameFilter | undefined;
  /** It has all keys of `filter`. */
  private joint: JointFilter | undefined;
  /** Where the keys are to go; `done`: they have, or there was no memory for them. */
  private joining: JointFilters | 'done' | undefined;
  /** Which events may have children in the segment; undefined where its index was not opened yet. */
  private parents: readonly Stretch[] | undefined;
  private retired = false;

  constructor(
    { disk, nameFilters }: { readonly disk: Disk; readonly nameFilters: ByteBudget },
    directory: string,
    segment: IndexedSegment,
    onMissing: () => void,
  ) {
    this.disk = disk;
    this.filters = nameFilters;
    this.path = namespacesPath(directory);
    this.segment = segment;
    this.onMissing = onMissing;
  }

  /** Whether there is an index that fits. */
  get isPresent(): boolean {
    return this.state === 'present';
  }

  /** True where it is known without a read that the segment has none of these namespaces. */
  lacks(keys: FilterKeys): boolean {
    return this.joint?.lacks(keys) === true || this.filter?.mayHold(keys) === false;
  }

  /** Has its names added to a filter for many segments, in the background. */
  join(filters: JointFilters): void {
    if (this.joining !== undefined) return;
    this.joining = filters;
    this.onMissing();
  }

  /** The newest event behind a counter that has one of some namespaces; undefined where there is no index. */
  async newest(wanted: NamespaceFilter, afterCounter: number): Promise<Newest | undefined> {
    return await this.using(async (file) => {
      const top = await file.top();
      const filter = this.filter ?? NameFilter.decode(await file.bytes(top.filter));
      this.keep(filter);
      return { event: filter.mayHold(keysOf(wanted)) ? await file.newest(top, wanted, afterCounter) : undefined };
    });
  }

  /** Adds what the events of a lineage caused in the segment; false where there is no index. */
  async addChildren(lineage: Lineage): Promise<boolean> {
    if (this.isPresent && this.parents !== undefined && !mayHoldChildren(this.parents, lineage)) return true;
    const added = await this.using((file) => file.addChildren(lineage).then(() => true));
    return added ?? false;
  }

  /** Memory is short: the filter is read again when it is needed. */
  evict(): void {
    if (this.filter === undefined) return;
    this.filters.unlist(this);
    this.filters.give(this.filter.byteLength);
    this.filter = undefined;
  }

  private keep(filter: NameFilter): void {
    if (this.filter !== undefined || this.retired) return;
    this.filter = filter;
    this.filters.list(this);
    this.filters.take(filter.byteLength);
  }

  /** What was read from it was not what had been written. */
  noteDamage(): void {
    if (this.state !== 'present') return;
    this.state = 'missing';
    this.onMissing();
  }

  /** Reads all of it: one that is damaged counts as missing from then on. */
  async verify(): Promise<void> {
    if (this.making !== undefined) return;
    const verified = await this.using((file) => unlessDamaged(file.verify().then(() => true)));
    if (verified === undefined) this.noteDamage();
  }

  /** Runs an action with the index open; undefined where there is none that fits. */
  async using<Result>(action: (file: IndexFile) => Promise<Result>): Promise<Result | undefined> {
    const file = await this.open();
    if (file === undefined) {
      if (this.state === 'missing') this.onMissing();
      return undefined;
    }
    try {
      return await action(file);
    } finally {
      await file.close();
    }
  }

  /** The rows that may be in a range, a block at a time; undefined where there is no index. */
  async rows({ prefix, after }: NamespaceRange): Promise<NamespaceCursor | undefined> {
    const blocks = await this.using(async (file) =>
      blocksFor(await file.top(), Buffer.from(prefix), Buffer.from(after)).values(),
    );
    if (blocks === undefined) return undefined;
    const next = async (): Promise<readonly NamespaceRow[]> => {
      const block = blocks.next();
      if (block.done) return [];
      // Open only while one is read.
      const rows = await this.using((file) => file.rows(block.value));
      if (rows !== undefined) return rows;
      throw new FlotillaError('NOT_READY', 'a segment was removed while its namespaces were listed; list them again');
    };
    return { next };
  }

  /** Makes the index where there is none that fits, and does what {@link join} has asked for. */
  async ensure(pace: Pace): Promise<void> {
    if (this.retired || this.making !== undefined) return;
    const done = this.make(pace).then(() => this.addToJoint(pace));
    // Cancelling only waits for its end; the failure is the caller's.
    this.making = { pace, done: done.catch(() => undefined) };
    try {
      await done;
    } finally {
      this.making = undefined;
    }
  }

  /** The directory is about to go: nothing is written any more when it resolves, nor later. */
  async retire(): Promise<void> {
    this.retired = true;
    this.evict();
    await this.cancel();
    this.leaveJoint();
  }

  /** The segment is about to be written to again. */
  async remove(): Promise<void> {
    await this.cancel();
    this.evict();
    this.leaveJoint();
    this.state = 'unknown';
    await this.disk.remove(this.path);
  }

  private async addToJoint(pace: Pace): Promise<void> {
    const { joining } = this;
    if (joining === undefined || joining === 'done') return;
    const hashes = await this.using((file) => unlessDamaged(file.hashes(pace)));
    if (hashes === undefined) return this.noteDamage();
    const joint = await pace.run(joining.enter(hashes));
    try {
      if (joint !== undefined) await pace.run(joint.add(hashes));
    } catch (error) {
      joint?.leave();
      throw error;
    }
    this.joint = joint;
    this.joining = 'done';
  }

  private leaveJoint(): void {
    this.joint?.leave();
    this.joint = undefined;
    this.joining = undefined;
  }

  private async cancel(): Promise<void> {
    this.making?.pace.cancel();
    await this.making?.done;
  }

  private async open(): Promise<IndexFile | undefined> {
    // One that is being made may have got its name by now.
    if (this.state === 'impossible' || (this.state === 'missing' && this.making === undefined)) return undefined;
    const file = await IndexFile.open(this.disk, this.path, this.segment.tail);
    this.state = file === undefined ? 'missing' : 'present';
    this.parents = file && (file.parents ?? []);
    return file;
  }

  private async make(pace: Pace): Promise<void> {
    const file = await this.open();
    await file?.close();
    if (this.state !== 'missing') return;
    try {
      pace.restart();
      await buildIndex(this.disk, this.path, this.segment, pace);
      this.state = 'present';
    } catch (error) {
      if (error instanceof FlotillaError && !PASSING.has(error.code)) this.state = 'impossible';
      throw error;
    }
  }
}

/** Failures after which an index may be made another time. */
const PASSING: ReadonlySet<ErrorCode> = new Set<ErrorCode>(['CANCELLED', 'DISK_NEARLY_FULL']);

/** Throws DATA_LOSS where there is an index that is not what was written for the records up to `tail`. */
export async function verifyIndex(disk: Disk, path: string, tail: LogPlace): Promise<void> {
  const index = await IndexFile.open(disk, path, tail);
  try {
    if (index !== undefined) await index.verify();
    else if ((await disk.readFile(path)) !== undefined)
      throw new FlotillaError('DATA_LOSS', `${path} is damaged, or of other records`);
  } finally {
    await index?.close();
  }
}
