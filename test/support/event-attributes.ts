/** Random metadata and tags that are likely to collide with the syntax or the names of some format. */
import { fc } from './fast-check.ts';

const piece = fc.constantFrom(...'aZ:, %"\\é😀\u00a0', '%20', '%2C', '%25');
const NAMES = 'user userId get size __proto__ constructor toJSON then id type data flotillaversion flotillametadata';
const key = fc.oneof(fc.constantFrom(...NAMES.split(' ')), fc.string({ unit: piece, maxLength: 4 }));

export const anyMetadata = fc
  .array(fc.tuple(key, fc.string({ unit: piece })), { maxLength: 5 })
  .map((pairs) => new Map(pairs));

/** Sorted, as they are read. */
export const anyTags = fc
  .uniqueArray(fc.string({ unit: piece, minLength: 1, maxLength: 5 }), { maxLength: 4 })
  .map((tags) => tags.sort());
