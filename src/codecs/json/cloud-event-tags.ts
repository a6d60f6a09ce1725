/**
 * The extension `flotillatags`. An attribute cannot be a list, so tags are separated by commas. In a tag, a comma is
 * `%2C`, a `%` is `%25`, and a space as the first or last character is `%20`.
 */
import { checkTags, type NewEvent } from '../../event/index.ts';

export function tagsToAttribute(tags: readonly string[]): string {
  return tags.map((tag) => tag.replace(/[,%]|^ | $/g, encodeURIComponent)).join(',');
}

export function tagsFromAttribute(text: string | undefined, field: string): Pick<NewEvent, 'tags'> {
  if (text === undefined || withoutBlanks(text) === '') return {};
  const tags = text.split(',').map((tag) => withoutBlanks(tag).replace(/%2[C5]|^%20|%20$/gi, decodeURIComponent));
  checkTags(tags, field);
  return { tags };
}

/**
 * Protects the commas within tags from the percent-decoding of a header. A sender that leaves a comma, a colon or a
 * space as it is does not encode separators, so its `%2C` belongs to a tag.
 */
export function withProtectedCommas(header: string): string {
  return /[,: ]/.test(header) ? header.replace(/%2C/gi, '%252C') : header;
}

/** Whether a header, such as `a%2Cb`, has an encoded comma and no sign of whether its sender encodes separators. */
export function hasAmbiguousComma(header: string): boolean {
  return /%2C/i.test(header) && !/[,: ]|%3A|%252[C5]/i.test(header);
}

/** `trim` would also remove other white space, which is written unescaped. */
function withoutBlanks(text: string): string {
  let start = 0;
  let end = text.length;
  while (start < end && ' \t'.includes(text.charAt(start))) start++;
  while (start < end && ' \t'.includes(text.charAt(end - 1))) end--;
  return text.slice(start, end);
}
