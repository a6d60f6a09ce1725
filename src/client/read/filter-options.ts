import { invalidArgument } from '../../base/index.js';
import { checkFilterToStore, compileFilter, filterToProto, type proto, withoutEmptyLists } from '../../codecs/index.js';
import {
  type EmptySelections,
  emptyTermOf,
  queryItemsFrom,
  refuseEmptyList,
  requiredTextsFrom,
  type TermKeys,
} from '../../event/index.js';
import { checkTexts } from '../options/arguments.js';
import { emptySelectionsOf } from '../options/empty-selections.js';
import type { KindsOf } from '../options/option-check.js';
import { markReturned, wasReturned } from '../options/returned-lists.js';
import { warnOfTemplate } from '../options/template-warning.js';
import { warnOnce } from '../options/warnings.js';

/**
 * An event matches if it is in one of the namespaces, has one of the types and has all of the tags. An item of a query
 * needs at least one of these keys, and its lists must not be empty.
 */
export interface QueryItem {
  /** One or more namespace globs. Default: all namespaces except system namespaces. */
  readonly glob?: string | readonly string[] | undefined;
  /** An alternative to `glob`: these namespaces and everything below them. An empty list is always refused. */
  readonly subtree?: string | readonly string[] | undefined;
  /** An alternative to `glob` for up to 1,024 patterns in which every component is literal or `*`. */
  readonly templates?: readonly string[] | undefined;
  /** Only events with one of these types. */
  readonly types?: readonly string[] | undefined;
  /** Only events with all of these tags. */
  readonly tags?: readonly string[] | undefined;
}

/** Selects the events that satisfy all given options. */
export interface FilterOptions extends QueryItem {
  /**
   * A query: only events that match at least one of up to 64 items.
   *
   * @example
   * client.read({ anyOf: [{ tags: ['course:c1'], types: ['defined', 'enrolled'] }, { tags: ['student:s1'] }] });
   */
  readonly anyOf?: readonly QueryItem[] | undefined;
  /** Namespaces to leave out. */
  readonly exclude?: string | readonly string[] | undefined;
  /**
   * Conditions of the form `FIELD OP VALUE`, such as `metadata.source = web` or `data.total >= 100`. An event that
   * lacks the field does not match.
   */
  readonly where?: string | readonly string[] | undefined;
  /** Compare namespaces and patterns without regard to case. */
  readonly ignoreCase?: boolean | undefined;
}

export const FILTER_KINDS: KindsOf<FilterOptions> = {
  glob: 'any',
  subtree: 'any',
  templates: 'any',
  types: 'any',
  tags: 'any',
  anyOf: 'any',
  exclude: 'any',
  where: 'any',
  ignoreCase: 'boolean',
};

/** The filter of a channel or consumer group. The optional keys are present only if they are not empty. */
export interface FilterInfo extends Pick<FilterOptions, 'tags' | 'anyOf'> {
  /** If empty, matches all namespaces except system namespaces. */
  readonly glob: readonly string[];
  readonly subtree?: readonly string[];
  /** The patterns that a typed client derived from its definitions. */
  readonly templates?: readonly string[] | undefined;
  readonly exclude: readonly string[];
  /** The `types` of the filter. If empty, matches all types. */
  readonly type: readonly string[];
  readonly where: readonly string[];
  readonly ignoreCase: boolean;
}

export function filterInfoFrom(filter: proto.Filter): FilterInfo {
  const { globs, exclude, types, where, ignoreCase, subtrees, templates, tags, anyOf } = filter;
  markReturned(globs, types);
  return {
    glob: globs,
    exclude,
    type: types,
    where,
    ignoreCase,
    ...withoutEmptyLists({ subtree: subtrees, templates, tags, anyOf: anyOf.map(itemInfoFrom) }),
  };
}

function itemInfoFrom({ globs, subtrees, templates, types, tags }: proto.QueryItem): QueryItem {
  return withoutEmptyLists({ glob: globs, subtree: subtrees, templates, types, tags });
}

/** For a call that has no `subtree` option, so that a warning does not recommend it. */
export const WITHOUT_SUBTREE: TermKeys = { globs: 'glob', types: 'types' };
const ALL_KEYS: TermKeys = { ...WITHOUT_SUBTREE, subtrees: 'subtree' };

/**
 * Validates the options and converts them to a filter. Throws INVALID_ARGUMENT naming the invalid option. Pass the
 * client's `emptySelections` if the options come from the application.
 */
export function filterOf(options: FilterOptions, emptySelections?: EmptySelections, keys?: TermKeys): proto.Filter {
  const filter = termsOf(options, emptySelections, keys);
  compileFilter(filter);
  warnOfTemplates(filter);
  return filter;
}

/**
 * Like {@link filterOf}, for a consumer group, channel or webhook. Some problems only emit a warning, because an
 * earlier release may have stored the same filter.
 */
export function storedFilterOf(options: FilterOptions, emptySelections?: EmptySelections): proto.Filter {
  const filter = termsOf(options, emptySelections);
  for (const problem of checkFilterToStore(filter)) warnOnce('FLOTILLA_OUTDATED_FILTER', problem);
  warnOfTemplates(filter);
  return filter;
}

function warnOfTemplates({ globs: glob, subtrees: subtree, templates, exclude, anyOf }: proto.Filter): void {
  warnOfTemplate({ exclude, glob, subtree, templates, anyOf }, 'filter');
}

/** `type` is only part of a filter that the API returned. */
function termsOf(
  options: FilterOptions & Partial<Pick<FilterInfo, 'type'>>,
  emptySelections?: EmptySelections,
  keys = ALL_KEYS,
): proto.Filter {
  const { glob, subtree, templates, exclude, type, types, tags, anyOf, where, ignoreCase } = options;
  const ofType = textsOf(type, 'type');
  if (ofType.length > 0 && types !== undefined)
    throw invalidArgument('types: the filter already has a type; set type to undefined');
  const globs = textsOf(glob, 'glob');
  const isDoubtful = (list: unknown): boolean => Array.isArray(list) && list.length === 0 && !wasReturned(list);
  if (isDoubtful(glob)) {
    const empty = emptyTermOf(
      { globs: glob, types: types ?? type, subtrees: subtree, templates, exclude, where, ignoreCase },
      keys,
    );
    if (empty !== undefined) {
      if (emptySelectionsOf(emptySelections) === 'refuse') refuseEmptyList(empty.key);
      warnOnce('FLOTILLA_EMPTY_SELECTION', empty.warning);
    }
  }
  return filterToProto({
    globs,
    subtrees: optionalTextsOf(subtree, 'subtree'),
    templates: optionalTextsOf(templates, 'templates'),
    exclude: textsOf(exclude, 'exclude'),
    types: Array.isArray(types) && wasReturned(types) ? [...types] : (optionalTextsOf(types, 'types') ?? ofType),
    tags: optionalTextsOf(tags, 'tags'),
    anyOf: anyOf === undefined ? undefined : queryItemsFrom(anyOf, 'anyOf'),
    where: textsOf(where, 'where'),
    ignoreCase,
  });
}

function optionalTextsOf(value: unknown, field: string): string[] | undefined {
  return value === undefined ? undefined : requiredTextsFrom(value, field);
}

function textsOf(value: string | readonly string[] | undefined, field: string): string[] {
  if (value === undefined) return [];
  if (typeof value === 'string') return [value];
  checkTexts(value, field);
  return [...value];
}
