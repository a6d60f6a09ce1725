import { isUtf8 } from 'node:buffer';
import { invalidArgument } from '../../base/index.ts';
import { excerpt } from '../../event/index.ts';

/** Node.js decodes headers as Latin-1. That suits `fetch`, but curl and most other clients send UTF-8. */
export function decodeHeader(latin1: string): string {
  const bytes = Buffer.from(latin1, 'latin1');
  return isUtf8(bytes) ? bytes.toString('utf8') : latin1;
}

/** Decodes percent escapes and keeps any other `%`. Throws INVALID_ARGUMENT if the escapes are not UTF-8. */
export function decodePercent(text: string, field: string): string {
  return text.replace(/(?:%[0-9a-f]{2})+/gi, (escapes) => {
    try {
      return decodeURIComponent(escapes);
    } catch (cause) {
      const advice = 'write é as %C3%A9 and a percent sign as %25';
      throw invalidArgument(`${field}: ${excerpt(escapes)} is not percent-encoded UTF-8; ${advice}`, { cause });
    }
  });
}

/** The content of a quoted string (RFC 9110, section 5.6.4). Any other text is returned unchanged. */
export function unquote(text: string): string {
  return /^"(?:[^"\\]|\\.)*"$/s.test(text) ? text.slice(1, -1).replace(/\\(.)/gs, '$1') : text;
}
