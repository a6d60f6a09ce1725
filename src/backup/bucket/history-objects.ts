import { randomBytes } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { runSliced, TimeSlicer } from '../../async/index.ts';
import { FlotillaError, ignoreFailure, LIMITS, type Work } from '../../base/index.ts';
import { type Checkpoint, decodeCheckpoint, type LogRecord } from '../../codecs/index.ts';
import type { ObjectStore } from '../../object-store/index.ts';
import { corruptionError, openingChunk } from '../model/chunks.ts';
import type { Chunk, Extent } from './history-state.ts';
import { decodeObject, encodeObject, type ObjectContent } from './object-format.ts';
import { isKind, type ObjectKind, type ObjectName, parseName, stemOf } from './object-names.ts';

export interface Bucket {
  readonly store: ObjectStore;
  /** Default: `LIMITS.backupObjectBytes`. */
  readonly objectBytes?: number;
  /** Returns 16 hexadecimal digits that make a name unique. Default: random ones. */
  readonly uniqueId?: () => string;
}

export interface ListedObject extends ObjectName {
  readonly isArchived: boolean;
}

/** One reply does not prove that an object is missing or corrupt. */
const READS = 3;

/** Reads and writes the objects of one history. It has a cache, so create one for each task. */
export class HistoryObjects {
  readonly id: string;
  readonly objectBytes: number;
  /** The names of the objects that were found missing or corrupt. */
  readonly unreadable = new Set<string>();
  private readonly bucket: Bucket;
  private readonly slices = new TimeSlicer();
  /** The bodies of objects that several streams share. */
  private readonly cache = new LRUCache<string, Buffer>({
    maxSize: LIMITS.backupCacheBytes,
    sizeCalculation: ({ buffer }) => buffer.byteLength + 1,
  });

  constructor(bucket: Bucket, id: string) {
    this.bucket = bucket;
    this.id = id;
    this.objectBytes = bucket.objectBytes ?? LIMITS.backupObjectBytes;
  }

  urlOf(name: string): string {
    return `${this.bucket.store.url.replace(/\/$/, '')}/${this.id}/${name}`;
  }

  missingError(name: string): Error {
    return corruptionError(this.urlOf(name), 'it is missing');
  }

  newName(kind: ObjectKind, number: number, stamp: number, incarnation = ''): ObjectName {
    const unique = this.bucket.uniqueId?.() ?? randomBytes(8).toString('hex');
    const name = `${stemOf(kind, number)}-${Math.floor(stamp)}-${unique}${incarnation && `-${incarnation}`}`;
    return { name, kind, number, stamp, incarnation };
  }

  async list(folder: 'log' | 'data'): Promise<ListedObject[]> {
    const listed = await this.bucket.store.list(`${this.id}/${folder}/`);
    return listed.flatMap(({ key, isArchived = false }) => {
      const name = parseName(key.slice(this.id.length + 1));
      return name === undefined ? [] : { isArchived, ...name };
    });
  }

  /** Large uploads are not compressed, because they occur when the node is busy. */
  async put({ name, kind }: ObjectName, header: object, body: readonly Uint8Array[] = []): Promise<void> {
    const key = `${this.id}/${name}`;
    await this.bucket.store.put(key, await encodeObject(key, header, body, kind !== 'upload'));
  }

  /** Rejects if the bucket refuses an upload. */
  async checkWriting(utcMs: number): Promise<void> {
    const probe = this.newName('single', 0, utcMs);
    await this.put(probe, {});
    // Ignore a failed deletion, because a bucket may lock young objects. No manifest refers to the probe, so
    // a sweep deletes it later.
    await this.delete(probe.name).catch(ignoreFailure);
  }

  delete(name: string): Promise<void> {
    return this.bucket.store.delete(`${this.id}/${name}`);
  }

  /** Rejects with DATA_LOSS if the object is missing or corrupt. */
  async get<Header>(name: string): Promise<ObjectContent<Header>> {
    const key = `${this.id}/${name}`;
    for (let reads = this.unreadable.has(name) ? READS : 1; ; reads++)
      try {
        const bytes = await this.bucket.store.get(key);
        if (bytes === undefined) throw this.missingError(name);
        const content = await decodeObject(key, this.urlOf(name), bytes);
        if (isKind(name, 'delta') || isKind(name, 'shared')) this.cache.set(name, content.body);
        return content as ObjectContent<Header>;
      } catch (error) {
        if (!(error instanceof FlotillaError) || !['DATA_LOSS', 'BACKUP_KEY_MISMATCH'].includes(error.code))
          throw error;
        if (reads < READS) continue;
        this.unreadable.add(name);
        throw error;
      }
  }

  async read({ object, offset, bytes }: Extent): Promise<Buffer> {
    const body = this.cache.get(object) ?? (await this.get(object)).body;
    return body.subarray(offset, offset + bytes);
  }

  async records(chunk: Chunk): Promise<LogRecord[]> {
    return await this.sliced(openingChunk(this.urlOf(chunk.object), await this.read(chunk), chunk));
  }

  async checkpoint(extent: Extent): Promise<Checkpoint> {
    return decodeCheckpoint(Buffer.from(await this.read(extent)));
  }

  /** Runs long work without blocking the node's event loop. */
  sliced<Result>(work: Work<Result>): Result | Promise<Result> {
    return runSliced(this.slices, work);
  }
}
