/** Detects the copies of typed events that would not mean the same as their originals. */
import { invalidArgument } from '../../base/index.ts';
import { STRING_TYPE } from '../../codecs/index.ts';
import { fitsTemplate } from '../../event/index.ts';

/**
 * The keys in which a draft or a typed event describes itself. They are enumerable so that every copy has them, and
 * therefore never repeat data or metadata, which a program may remove before it publishes the rest.
 */
export const ORIGIN_KEYS = [
  'template',
  'timestamp',
  'dataVersion',
  'derivedTags',
  'hasMetadata',
  'isTransformed',
] as const;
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
  const { template, metadata } = copy;
  if (copy.hasMetadata === true && metadata && !(metadata instanceof Map) && Object.keys(metadata).length === 0)
    throw invalidArgument(
      `${field}.metadata: the copy of a ${template} event has lost its metadata; convert the Map with ` +
        'Object.fromEntries() before you spread it or write its clone as JSON, or set metadata to undefined to drop it',
    );
  if (copy.isTransformed === true && fitsTemplate(copy.namespace, template))
    throw invalidArgument(
      `${field}.data: comes from the schema of ${template}, and readers would transform it again; ` +
        "call event() with the schema's input, or read and append the event with the untyped client",
    );
}
