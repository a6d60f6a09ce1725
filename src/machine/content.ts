import { asciiBytes, asciiText, FlotillaError } from '../base/index.js';

/*
 * The content of records of which few are written in a day is JSON, and so are states, but for what is large in them: a
 * dump of the log can be read. A reader that meets what it does not know stops: to leave it out would make its state
 * another than that of the nodes which know it.
 */

const FORMAT = 1;

/** JSON in ASCII: what lies beyond is escaped. */
export function encodeContent(content: object): Uint8Array {
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return asciiBytes(JSON.stringify({ format: FORMAT, ...content }).replace(/[\u0080-\uffff]/g, escaped));
}

/**
 * The inverse of {@link encodeContent}, of bytes whose checksum has been verified. `what` they are, such as "a settings
 * record". Throws UPGRADE_NEEDED where a newer version wrote them.
 */
export function decodeContent<Content>(what: string, bytes: Uint8Array): Content {
  const { format, ...content } = JSON.parse(asciiText(bytes)) as { readonly format: unknown };
  if (format === FORMAT) return content as Content;
  throw unknownContent(`${what} of format ${String(format)}`);
}

export function unknownContent(what: string): FlotillaError {
  return new FlotillaError('UPGRADE_NEEDED', `${what} was written by a newer version of Flotilla; upgrade this node`);
}
