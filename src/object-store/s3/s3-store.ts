import { createHash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { XmlElement } from '@rgrove/parse-xml';
import { ignoreFailure } from '../../base/index.js';
import type { BucketLocation } from '../location.js';
import {
  checkedKey,
  checkedPrefix,
  isKey,
  type ObjectInfo,
  type ObjectStore,
  sortedByKey,
  unavailable,
} from '../store.js';
import type { HttpResponse } from './http-exchange.js';
import type { Refusal } from './refusal.js';
import { type S3Options, S3Requests } from './s3-requests.js';
import { childrenOf, rootOf, textOf } from './xml.js';

const ARCHIVE_CLASSES = ['GLACIER', 'DEEP_ARCHIVE'];
/** About half a millisecond of hashing. */
const HASH_SLICE_BYTES = 256 * 1024;

/** Uses only the four calls that every S3-compatible server has, and no conditional or multipart writes. */
export class S3Store implements ObjectStore {
  readonly url: string;
  private readonly location: BucketLocation;
  private readonly requests: S3Requests;
  /** Cleared after its first call. */
  private warnOfVersions: S3Options['onWarning'];

  constructor(location: BucketLocation, options: S3Options) {
    this.url = `s3://${location.bucket}/${location.prefix}`.slice(0, -1);
    this.location = location;
    this.requests = new S3Requests(location.bucket, options);
    this.warnOfVersions = options.onWarning;
  }

  async put(key: string, body: Buffer): Promise<void> {
    // Some servers ignore the SHA-256 headers, but all check this one. The signature covers it.
    const headers = { 'content-md5': await md5Of(body), 'content-type': 'application/octet-stream' };
    const outcome = await this.requests.send({ method: 'PUT', target: this.pathOf(key), headers, body, parse: whole });
    // Each write has a new name, which would make one lasting problem look like many.
    if (!('result' in outcome)) throw unavailable(`cannot write to ${this.url}: ${outcome.explanation}`);
  }

  async get(key: string): Promise<Buffer | undefined> {
    const outcome = await this.requests.send({ method: 'GET', target: this.pathOf(key), parse: whole });
    if ('result' in outcome) return outcome.result.body;
    if (isMissing(outcome)) return undefined;
    // If the permission to list is limited to a prefix, S3 denies access to a missing object.
    if (outcome.code === 'AccessDenied' && (await this.isListed(key).catch(ignoreFailure)) === false) return undefined;
    throw unavailable(`cannot read ${this.url}/${key}: ${outcome.explanation}`);
  }

  async delete(key: string): Promise<void> {
    const outcome = await this.requests.send({ method: 'DELETE', target: this.pathOf(key), parse: whole });
    if (!('result' in outcome)) {
      if (isMissing(outcome)) return;
      throw unavailable(`cannot delete ${this.url}/${key}: ${outcome.explanation}`);
    }
    if (outcome.result.headers['x-amz-delete-marker'] !== 'true') return;
    this.warnOfVersions?.(
      `${this.url} keeps deleted objects as old versions, so erased events stay in it after their purge. ` +
        'Make sure that a lifecycle rule expires noncurrent versions, or use a bucket without versioning',
    );
    this.warnOfVersions = undefined;
  }

  async list(prefix: string): Promise<ObjectInfo[]> {
    const objects = new Map<string, ObjectInfo>();
    for await (const page of this.pages(checkedPrefix(prefix)))
      for (const entry of childrenOf(page, 'Contents')) {
        const key = textOf(entry, 'Key').slice(this.location.prefix.length);
        const modifiedAt = Date.parse(textOf(entry, 'LastModified'));
        const isArchived = ARCHIVE_CLASSES.includes(textOf(entry, 'StorageClass'));
        if (isKey(key)) objects.set(key, { key, bytes: Number(textOf(entry, 'Size')), modifiedAt, isArchived });
      }
    return sortedByKey([...objects.values()]);
  }

  async folders(prefix: string): Promise<string[]> {
    const names = new Set<string>();
    for await (const page of this.pages(checkedPrefix(prefix), '&delimiter=%2F'))
      for (const entry of childrenOf(page, 'CommonPrefixes'))
        names.add(/([^/]*)\/?$/.exec(textOf(entry, 'Prefix'))?.[1] ?? '');
    return [...names].filter(isKey).sort();
  }

  private async isListed(key: string): Promise<boolean> {
    for await (const page of this.pages(key))
      if (childrenOf(page, 'Contents').some((entry) => textOf(entry, 'Key') === this.location.prefix + key))
        return true;
    return false;
  }

  /** Rejects instead of ending early, because a caller would take the unlisted objects for deleted. */
  private async *pages(prefix: string, parameters = ''): AsyncGenerator<XmlElement> {
    const query = `?list-type=2&prefix=${encoded(this.location.prefix + prefix)}${parameters}`;
    const seen = new Set<string>();
    for (let token = ''; !seen.has(token); ) {
      seen.add(token);
      const target = query + (token && `&continuation-token=${encoded(token)}`);
      const outcome = await this.requests.send({ method: 'GET', target, parse: pageOf });
      if (!('result' in outcome)) throw unavailable(`cannot list ${this.url}: ${outcome.explanation}`);
      const page = outcome.result;
      yield page;
      if (textOf(page, 'IsTruncated') !== 'true') return;
      token = textOf(page, 'NextContinuationToken');
    }
    throw unavailable(`cannot list ${this.url}: the response is not a complete S3 listing; check AWS_ENDPOINT_URL`);
  }

  private pathOf(key: string): string {
    return `/${(this.location.prefix + checkedKey(key)).split('/').map(encoded).join('/')}`;
  }
}

function whole(response: HttpResponse): HttpResponse {
  return response;
}

async function pageOf({ body }: HttpResponse): Promise<XmlElement | undefined> {
  const root = await rootOf(body);
  return root?.name === 'ListBucketResult' ? root : undefined;
}

function isMissing({ code, isTransient }: Refusal): boolean {
  return code === 'NoSuchKey' && !isTransient;
}

/** Escapes as the signature does, which is stricter than `encodeURIComponent`. */
function encoded(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (each) => `%${each.charCodeAt(0).toString(16).toUpperCase()}`);
}

async function md5Of(body: Buffer): Promise<string> {
  const hash = createHash('md5');
  for (let at = 0; at < body.byteLength; at += HASH_SLICE_BYTES) {
    if (at > 0) await nextTurn();
    hash.update(body.subarray(at, at + HASH_SLICE_BYTES));
  }
  return hash.digest('base64');
}
