import { crc32 } from 'node:zlib';
import { present } from '../../base/index.js';
import { bodyHeaderOf, hasSchedules } from '../../event/index.js';
import { openBody, type PackedBody } from './batch-body.js';
import { decompressBody } from './compressed-body.js';

/** Copies a checked body that has tags, without them and without compression. */
export function withoutTags(tagged: PackedBody): PackedBody {
  const { body: plain, count } = decompressBody(tagged);
  const [start, end] = present(openBody(plain).columns.tags, 'the body has no tags').span;
  const body = Buffer.concat([plain.subarray(0, start), plain.subarray(end)]);
  body[0] = bodyHeaderOf(false, hasSchedules(plain));
  return { body, count, checksum: crc32(body) };
}
