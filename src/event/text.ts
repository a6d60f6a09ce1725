/** Returns the UTF-8 length of `text`, or undefined if it contains a lone surrogate, which UTF-8 cannot encode. */
export function utf8Length(text: string): number | undefined {
  let bytes = text.length;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit < 0x80) continue;
    if (unit < 0x800) {
      bytes += 1;
    } else if (unit < 0xd800 || unit > 0xdfff) {
      bytes += 2;
    } else {
      if (unit > 0xdbff) return undefined;
      const low = text.charCodeAt(at + 1);
      // NaN past the end fails both comparisons, hence the negation.
      if (!(low >= 0xdc00 && low <= 0xdfff)) return undefined;
      bytes += 2;
      at++;
    }
  }
  return bytes;
}

const EXCERPT_LENGTH = 64;

/** Quotes and shortens untrusted text for an error message, escaping control characters and lone surrogates. */
export function excerpt(text: string): string {
  return text.length <= EXCERPT_LENGTH
    ? JSON.stringify(text)
    : `${JSON.stringify(text.slice(0, EXCERPT_LENGTH))}… (${text.length} characters)`;
}

/** Truncates `text` to at most `length` characters, without splitting a surrogate pair. */
export function shorten(text: string, length: number): string {
  return text.length <= length ? text : `${text.slice(0, length - 1).replace(/\p{Surrogate}$/u, '')}…`;
}
