import { checkFilterToStore, compileFilter, type proto } from '../../wire/index.js';
import { checkTexts } from '../arguments.js';
import type { KindsOf } from '../option-check.js';
import { warnOnce } from '../warnings.js';

/** Selects the events that satisfy all given options. */
export interface FilterOptions {
  /** One or more namespace globs. Default: all namespaces except system namespaces. */
  readonly glob?: string | readonly string[] | undefined;
  /** Namespaces to leave out. */
  readonly exclude?: string | readonly string[] | undefined;
  /** Only events of this type, or of any of these. */
  readonly type?: string | readonly string[] | undefined;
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
  exclude: 'any',
  type: 'any',
  where: 'any',
  ignoreCase: 'boolean',
};

/** The filter of a channel or consumer group. */
export interface FilterInfo {
  /** If empty, matches all namespaces except system namespaces. */
  readonly glob: readonly string[];
  readonly exclude: readonly string[];
  readonly type: readonly string[];
  readonly where: readonly string[];
  readonly ignoreCase: boolean;
}

export function filterInfoFrom({ globs, exclude, types, where, ignoreCase }: proto.Filter): FilterInfo {
  return { glob: globs, exclude, type: types, where, ignoreCase };
}

/** Validates the options and converts them to a filter. Throws INVALID_ARGUMENT naming the invalid option. */
export function filterOf(options: FilterOptions): proto.Filter {
  const filter = termsOf(options);
  compileFilter(filter);
  return filter;
}

/**
 * Like {@link filterOf}, for a consumer group, channel or webhook. Some problems only emit a warning, because an
 * earlier release may have stored the same filter.
 */
export function storedFilterOf(options: FilterOptions): proto.Filter {
  const filter = termsOf(options);
  for (const problem of checkFilterToStore(filter)) warnOnce(problem);
  return filter;
}

function termsOf({ glob, exclude, type, where, ignoreCase = false }: FilterOptions): proto.Filter {
  return {
    globs: textsOf(glob, 'glob'),
    exclude: textsOf(exclude, 'exclude'),
    types: textsOf(type, 'type'),
    where: textsOf(where, 'where'),
    ignoreCase,
  };
}

function textsOf(value: string | readonly string[] | undefined, field: string): string[] {
  if (value === undefined) return [];
  if (typeof value === 'string') return [value];
  checkTexts(value, field);
  return [...value];
}
