/** Detects the copies of typed events that would not mean the same as their originals. */
import { crc32 } from 'node:zlib';
import { invalidArgument } from '../../base/index.js';
import { STRING_TYPE } from '../../codecs/index.js';
import { fitsTemplate } from '../../event/index.js';
import { warnOnce } from '../options/warnings.js';

/**
 * The keys in which a draft or a typed event describes itself. They are enumerable so that every copy has them, and
 * therefore never repeat data or metadata, which a program may remove before it publishes the rest.
 */
export const ORIGIN_KEYS = ['template', 'timestamp', 'dataVersion', 'hasMetadata', 'outputChecksum'] as const;
export type Origin = { readonly [Key in (typeof ORIGIN_KEYS)[number]]?: unknown };

type Copy = Origin & { readonly namespace: string; readonly data?: unknown; readonly metadata?: unknown };

/** The content type of an input, unless it came with a typed event's string or bytes, and those were replaced. */
export function contentTypeOf(
  input: Origin & { readonly data?: unknown; readonly contentType?: string | undefined },
): string | undefined {
  const { contentType, data } = input;
  if (contentType === undefined || typeof data === 'string') return contentType;
  const wasBytes = 'params' in input && input.dataVersion !== undefined && !/json|msgpack/i.test(contentType);
  // JSON turns bytes into an object, which must not pass for new data. It also turns the timestamp into a string.
  const isReplaced = wasBytes && input.timestamp instanceof Date && !(data instanceof Uint8Array);
  return contentType === STRING_TYPE || isReplaced ? undefined : contentType;
}

export function checkTypedCopy(copy: Copy, field: string): void {
  const { template, metadata, outputChecksum } = copy;
  if (copy.hasMetadata === true && metadata && !(metadata instanceof Map) && Object.keys(metadata).length === 0)
    warnOnce(
      'FLOTILLA_COPIED_METADATA',
      `the copy of a ${template} event has lost its metadata; convert the Map with Object.fromEntries() before you ` +
        'spread it or write its clone as JSON, or set metadata to undefined to drop it',
    );
  if (outputChecksum === undefined || !fitsTemplate(copy.namespace, template)) return;
  if (outputChecksum === checksumOf(copy.data))
    throw invalidArgument(
      `${field}.data: is the output of the schema of ${template}, and readers would transform it again; ` +
        'read and append the event with the untyped client',
    );
  warnOnce(
    'FLOTILLA_COPIED_DATA',
    `values that are kept from the data of a ${template} event are transformed again by its schema; ` +
      "call event() with the schema's input instead of changing a copy",
  );
}

/** Ignores the order of keys, which databases change. Undefined if the value has no JSON form. */
export function checksumOf(data: unknown): number | undefined {
  try {
    return crc32(JSON.stringify([data], comparable));
  } catch {
    return undefined;
  }
}

function comparable(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([left], [right]) => (left < right ? -1 : 1)));
}
