import { Packr } from 'msgpackr';
import { type FlotillaError, invalidArgument, isStackOverflow, messageOf } from '../../base/index.ts';
import { findUnrepresentable, UnrepresentableValue } from './unrepresentable.ts';

/**
 * The content type of a draft or a typed event whose data is a string. Untyped writers store a string as it is, so
 * readers must not parse it. The typed client recognizes the parameter and stores JSON, as for any other data.
 */
export const STRING_TYPE = 'text/plain; flotilla=string';

/** Converts between values and bytes. Both methods may throw any error if the input cannot be converted. */
interface Codec {
  encode(value: unknown): Uint8Array;
  decode(data: Uint8Array): unknown;
}

/** Records are disabled, because the decoder would keep their definitions from one payload to the next. */
const packr = new Packr({ useRecords: false, moreTypes: false, bundleStrings: false });
/** Strips a leading U+FEFF, which is a byte order mark in JSON and other text. */
const utf8 = new TextDecoder('utf-8', { fatal: true });

function requireRepresentable(value: unknown, encoding: 'json' | 'msgpack'): void {
  const problem = findUnrepresentable(value, encoding);
  if (problem !== undefined) throw problem;
}

const JSON_TEXT: Codec = {
  encode(value) {
    requireRepresentable(value, 'json');
    const text: string | undefined = JSON.stringify(value);
    if (text === undefined) throw new TypeError(`it is a ${typeof value}`);
    return Buffer.from(text, 'utf8');
  },
  decode: (data) => JSON.parse(utf8.decode(data)),
};

const MESSAGE_PACK: Codec = {
  encode(value) {
    requireRepresentable(value, 'msgpack');
    // The packer returns part of a larger buffer, which it would keep alive.
    return Uint8Array.from(packr.pack(value));
  },
  decode: (data) => packr.unpack(data),
};

const TEXT: Codec = {
  encode(value) {
    if (typeof value !== 'string') throw new TypeError('it is not a string');
    if (/\p{Surrogate}/u.test(value)) throw new TypeError('it contains a lone surrogate');
    return Buffer.from(value, 'utf8');
  },
  decode: (data) => utf8.decode(data),
};

const BYTES: Codec = {
  encode(value) {
    if (!(value instanceof Uint8Array)) throw new TypeError('it is not a Uint8Array');
    return value;
  },
  decode: (data) => data,
};

/** Selects the codec for JSON, MessagePack or text. Any other content type is treated as raw bytes. */
function codecOf(contentType: string): Codec {
  if (contentType === 'application/json' || isJsonType(contentType)) return JSON_TEXT;
  const [type, subtype] = partsOf(contentType);
  if (/^(x-|vnd\.)?msgpack$/.test(subtype)) return MESSAGE_PACK;
  return type === 'text' ? TEXT : BYTES;
}

/** Whether a MIME type is `application/json` or ends in `+json`. */
export function isJsonType(contentType: string): boolean {
  const [, subtype] = partsOf(contentType);
  return subtype === 'json' || subtype.endsWith('+json');
}

function partsOf(contentType: string): readonly [string, string] {
  const [whole = ''] = contentType.toLowerCase().split(';', 1);
  const [type = '', subtype = ''] = whole.trim().split('/');
  return [type, subtype];
}

/** Encodes a value as event data of the given MIME type. Throws a TypeError with the reason if it cannot. */
export function encodePayload(value: unknown, contentType: string): Uint8Array {
  try {
    return codecOf(contentType).encode(value);
  } catch (error) {
    const why = isStackOverflow(error) ? 'it is nested too deeply' : messageOf(error);
    throw new TypeError(`it can't be written as ${contentType}: ${why}`, { cause: error });
  }
}

/** Converts a failure to encode the value of `field` into an error that names the offending part. */
export function invalidPayload(field: string, error: unknown): FlotillaError {
  const path = error instanceof Error && error.cause instanceof UnrepresentableValue ? error.cause.path : '';
  return invalidArgument(`${field}${path}: ${messageOf(error)}`, { cause: error });
}

/** The inverse of {@link encodePayload}. Throws a TypeError if the data does not match its content type. */
export function decodePayload(data: Uint8Array, contentType: string): unknown {
  try {
    return codecOf(contentType).decode(data);
  } catch (error) {
    throw new TypeError(`it can't be read as ${contentType}: ${messageOf(error)}`, { cause: error });
  }
}
