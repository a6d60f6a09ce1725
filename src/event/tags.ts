import { invalidArgument, LIMITS } from '../base/index.ts';
import { BODY_HEADERS } from './body-header.ts';
import type { TermNames } from './term-names.ts';
import { excerpt, utf8Length } from './text.ts';

export const NO_TAGS: readonly string[] = Object.freeze([]);

const PRINTABLE_ASCII = /^[ -~]*$/;

/** Returns why a tag is invalid, or undefined if it is valid. */
export function tagProblem(tag: string): string | undefined {
  if (tag === '') return 'a tag must not be empty';
  if (tag.length <= LIMITS.tagBytes && PRINTABLE_ASCII.test(tag)) return undefined;
  const bytes = tag.length > LIMITS.tagBytes ? tag.length : utf8Length(tag);
  if (bytes === undefined) return `${excerpt(tag)} contains a lone surrogate, which is not Unicode text`;
  if (bytes > LIMITS.tagBytes) return `${excerpt(tag)} is longer than ${LIMITS.tagBytes} bytes`;
  return /\p{Control}/u.test(tag) ? `${excerpt(tag)} contains a control character` : undefined;
}

/**
 * Throws INVALID_ARGUMENT, which names `field`, such as `events[3].tags`. A repeated tag counts once. Pass `names` for
 * the tags of a query item.
 */
export function checkTags(tags: readonly string[], field: string, names?: TermNames): void {
  const limit = names === undefined ? LIMITS.tags : LIMITS.itemTags;
  const count = tags.length > limit ? new Set(tags).size : tags.length;
  if (count > limit) throw invalidArgument(`${field}: ${count} tags exceed the limit of ${limit}`);
  for (let at = 0; at < tags.length; at++) {
    const problem = tagProblem(tags[at] ?? '');
    if (problem !== undefined) throw invalidArgument(`${names?.entry('tags', at) ?? `${field}[${at}]`}: ${problem}`);
  }
}

/** Sorts tags by UTF-16 code units and removes duplicates, so that equal sets have the same encoding. */
export function canonicalTags(tags: readonly string[]): readonly string[] {
  const isCanonical = tags.every((tag, at) => at === 0 || (tags[at - 1] ?? '') < tag);
  return isCanonical ? tags : [...new Set(tags)].sort();
}

/** Gives a new event object its tags. An event without tags has no such property, and so costs nothing extra. */
export function withTags<Fields extends object>(event: Fields, tags: readonly string[] | undefined): Fields {
  return tags === undefined || tags.length === 0 ? event : Object.assign(event, { tags });
}

/** Whether a batch body has the tag columns. They can be empty only if it has occurrence times. */
export function hasTags(body: Uint8Array): boolean {
  const header = body[0] ?? 0;
  return header >= BODY_HEADERS.tagged && header <= BODY_HEADERS.datedAndScheduled;
}
