import { asciiBytes, asciiText, FlotillaError } from '../base/index.ts';

/*
 * Infrequent records and states, except for their large parts, are stored as JSON so that log dumps are readable. A
 * node must stop if it meets unknown content, because skipping it would make replicas diverge.
 */

const FORMAT = 1;
const FORMAT_PREFIX = `{"format":${FORMAT},`;

/** Encodes content as JSON, escaping all non-ASCII characters. */
export function encodeContent(content: object): Uint8Array {
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return asciiBytes(JSON.stringify({ format: FORMAT, ...content }).replace(/[\u0080-\uffff]/g, escaped));
}

/**
 * The inverse of {@link encodeContent}. The checksum must already be verified. Throws UPGRADE_NEEDED if a newer version
 * wrote the bytes. `what` describes them in that error, for example "a settings record".
 */
export function decodeContent<Content>(what: string, bytes: Uint8Array): Content {
  const text = asciiText(bytes);
  // This runs for the progress of every consumer, and copying an object costs as much as parsing it.
  if (text.startsWith(FORMAT_PREFIX)) return JSON.parse(`{${text.slice(FORMAT_PREFIX.length)}`) as Content;
  const { format, ...content } = JSON.parse(text) as { readonly format: unknown };
  if (format === FORMAT) return content as Content;
  throw unknownContent(`${what} of format ${String(format)}`);
}

export function unknownContent(what: string): FlotillaError {
  return new FlotillaError('UPGRADE_NEEDED', `${what} was written by a newer version of Flotilla; upgrade this node`);
}
