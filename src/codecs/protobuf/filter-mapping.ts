import { crc32 } from 'node:zlib';
import {
  type ConditionTerms,
  formatEventId,
  globOfTemplate,
  matchesDotted,
  parseEventId,
  type QueryItem,
} from '../../event/index.ts';
import type { FilterTerms } from '../filter/filter.ts';
import type * as proto from './proto.ts';

export function filterToProto(terms: FilterTerms): proto.Filter {
  const { exclude = [], where = [], anyOf = [], ignoreCase = false, skipDotted = false } = terms;
  const { globs, subtrees, templates, types, tags } = itemToProto(terms);
  return {
    globs,
    subtrees,
    templates,
    types,
    tags,
    exclude: [...exclude],
    where: [...where],
    anyOf: anyOf.map(itemToProto),
    ignoreCase,
    skipDotted,
    matchDotted: matchesDotted(terms),
  };
}

/** In protobuf, an empty list is an absent one. */
export function withoutEmptyLists<Message extends object>(message: Message): Partial<Message> {
  const entries = Object.entries(message).filter(([, value]) => !Array.isArray(value) || value.length > 0);
  return Object.fromEntries(entries) as Partial<Message>;
}

function itemToProto({ globs = [], subtrees = [], templates = [], types = [], tags = [] }: QueryItem): proto.QueryItem {
  return { globs: [...globs], subtrees: [...subtrees], templates: [...templates], types: [...types], tags: [...tags] };
}

/**
 * Throws INVALID_ARGUMENT if an event id is invalid. A client's condition without `after` needs the whole history by
 * default. A peer has already applied that default, and states the result.
 */
export function conditionsFromProto(
  messages: readonly proto.AppendCondition[],
  sender: 'client' | 'peer',
): ConditionTerms[] {
  return messages.map(
    (
      {
        globs,
        exclude,
        types,
        tags,
        subtrees,
        anyOf,
        within,
        after,
        erasureGeneration,
        retainedFrom,
        turn,
        usesStreamHistory,
        allowPartial,
        definedKinds,
        derivedTags,
        allowUntagged,
      },
      at,
    ) => ({
      globs,
      exclude,
      types,
      tags,
      subtrees,
      anyOf,
      within,
      after: after === '' ? undefined : parseEventId(after, `conditions[${at}].after`),
      erasureGeneration: erasureGeneration || undefined,
      retainedFrom: retainedFrom || undefined,
      turn,
      ...(definedKinds && { definedKinds }),
      ...((usesStreamHistory || (sender === 'client' && after === '' && !allowPartial)) && { usesStreamHistory: true }),
      ...(derivedTags.length > 0 && { derivedTags }),
      ...(allowUntagged && { allowUntagged }),
    }),
  );
}

/** The messages share their lists with the conditions. */
export function conditionsToProto(conditions: readonly ConditionTerms[]): proto.AppendCondition[] {
  return conditions.map(conditionToProto);
}

function conditionToProto(terms: ConditionTerms): proto.AppendCondition {
  return {
    globs: terms.globs as string[],
    exclude: (terms.exclude ?? []) as string[],
    types: (terms.types ?? []) as string[],
    tags: (terms.tags ?? []) as string[],
    subtrees: (terms.subtrees ?? []) as string[],
    anyOf: terms.anyOf?.map(itemToProto) ?? [],
    within: (terms.within ?? []) as string[],
    after: terms.after === undefined ? '' : formatEventId(terms.after),
    erasureGeneration: terms.erasureGeneration ?? 0,
    retainedFrom: terms.retainedFrom ?? 0,
    turn: terms.turn,
    definedKinds: terms.definedKinds,
    usesStreamHistory: terms.usesStreamHistory ?? false,
    allowPartial: terms.after === undefined && terms.usesStreamHistory !== true,
    derivedTags: (terms.derivedTags ?? []) as proto.DerivedTag[],
    allowUntagged: terms.allowUntagged ?? false,
  };
}

/** An entry of `DefinedKinds.checksums`. */
export function templateChecksumOf(template: string): Buffer {
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32(globOfTemplate(template)));
  return checksum;
}
