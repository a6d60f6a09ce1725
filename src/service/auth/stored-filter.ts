import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { compileStoredFilter, type FilterTerms, portableTerm, skipsDots } from '../../codecs/index.ts';
import {
  canonicalTags,
  DEFAULT_GLOB,
  globsOfPatterns,
  isDefaultGlob,
  patternsOf,
  patternsWithout,
  type QueryItem,
  selectsNamespaces,
} from '../../event/index.ts';
import type { StoredFilter } from '../../state-machines/stream/index.ts';
import { isUnmarked, type Stream } from '../../stream/index.ts';
import { permitsDots, type Scope } from '../context/authorize.ts';

/**
 * Validates a filter and fills in its defaults, so that equivalent filters compare equal. Terms of the `existing`
 * filter are left unchanged, because an earlier release may have stored them. So are its marks about leading dots.
 */
export function storedFilter(terms: FilterTerms, existing?: StoredFilter): StoredFilter {
  compileStoredFilter(terms);
  const { exclude = [], types = [], where: given = [], ignoreCase = false } = terms;
  const globs =
    existing && hasAllNamespaces(existing) && hasAllNamespaces(terms) ? existing.globs : (terms.globs ?? []);
  const where = given.map((term, at) => (existing?.where.includes(term) ? term : portableTerm(term, `where[${at}]`)));
  const { subtrees, templates, tags, anyOf = [] } = terms;
  if (terms.skipDotted && !selectsNamespaces(terms) && exclude.length + anyOf.length === 0)
    throw invalidArgument('skipDotted: is part of the filter; pass it together with the globs and all other terms');
  const marks: Pick<StoredFilter, 'guardsDots'> & FilterTerms = existing ?? { skipDotted: terms.skipDotted };
  const extras: Omit<QueryItem, 'globs' | 'types'> = storedItem({ subtrees, templates, tags });
  const stored = {
    globs,
    exclude,
    types,
    where,
    ignoreCase,
    ...extras,
    ...(anyOf.length > 0 && { anyOf: anyOf.map(storedItem) }),
    ...(marks.skipDotted && { skipDotted: true as const }),
    ...(marks.guardsDots && { guardsDots: true as const }),
  };
  // Normalized terms can be longer, and must still fit the size limit.
  compileStoredFilter(stored);
  return stored;
}

/** A filter selects all namespaces with the default glob, or by naming none. */
function hasAllNamespaces(terms: FilterTerms): boolean {
  return globsOfPatterns(patternsOf(terms)).every(isDefaultGlob);
}

/**
 * Returns the filter that is to replace `existing`. Its wildcards match leading dots, unless the terms or `scope`, the
 * namespaces of the caller who chooses it, skip them.
 */
export function filterToStore(
  { dots }: Stream,
  terms: FilterTerms,
  existing?: StoredFilter,
  scope?: Scope,
): Promise<StoredFilter> {
  const { skipDotted: _, guardsDots: __, ...filter } = storedFilter(terms, existing);
  const unchanged = existing && isSameFilter(filter, existing) ? existing : undefined;
  const isNarrowed = scope !== undefined && !permitsDots(scope) && skipsDots(filter) && !unchanged?.guardsDots;
  return dots.marked(terms.skipDotted || isNarrowed ? { ...filter, skipDotted: true } : filter, unchanged);
}

/** Like {@link filterToStore}, for a filter that a worker grows. One that skips leading dots continues to. */
export async function grownToStore(
  stream: Stream,
  grown: StoredFilter,
  stored: StoredFilter,
  { skipDotted }: FilterTerms = {},
): Promise<StoredFilter> {
  if (addedNamespaces(stored, grown) === undefined || (isUnmarked(stored) && !skipDotted)) return grown;
  return await filterToStore(stream, { ...grown, skipDotted: skipDotted || stored.skipDotted }, stored);
}

/** Refuses to join with `skipDotted` if the stored filter matches leading dots. */
export function requireSameDots(what: string, wanted: FilterTerms | undefined, stored: StoredFilter): void {
  if (wanted?.skipDotted && stored.guardsDots)
    throw new FlotillaError('ALREADY_EXISTS', `${what} already exists without skipDotted; change its filter first`);
}

/**
 * Refuses a new filter that would drop every namespace pattern of the stored one without naming any itself. Its caller
 * may expect them to stay, like the settings that it omits.
 */
export function requireNamespaces(wanted: FilterTerms, stored: StoredFilter): void {
  if ([wanted, ...(wanted.anyOf ?? [])].some(selectsNamespaces)) return;
  const isLimited = !hasAllNamespaces(stored) || stored.anyOf?.some((item) => !hasAllNamespaces(item));
  const dropsExclusions = stored.exclude.length > 0 && !wanted.exclude?.length;
  if (isLimited || dropsExclusions)
    throw invalidArgument(
      'settings.filter: has no namespace pattern, but would replace a filter that has some; nothing was changed: ' +
        `repeat the patterns that should stay, or pass the glob '${DEFAULT_GLOB}' to select all namespaces`,
    );
}

/** Omits empty lists. */
function storedItem({ globs, subtrees, templates, types, tags }: QueryItem): QueryItem {
  const lists = { globs, subtrees, templates, types, tags: tags && canonicalTags(tags) };
  return Object.fromEntries(Object.entries(lists).filter(([, texts]) => texts?.length));
}

/** Whether two filters have the same terms, in any order. */
export function isSameFilter(one: StoredFilter, other: StoredFilter): boolean {
  return one === other || queryIdentityOf(one) === queryIdentityOf(other);
}

/** Returns the same text for filters that differ only in the order of their terms and items. */
export function queryIdentityOf(terms: FilterTerms): string {
  const { exclude = [], where = [], anyOf = [], ignoreCase = false } = terms;
  const others = [exclude, where, anyOf.map(itemIdentityOf)].map((texts) => texts.toSorted());
  return JSON.stringify([itemIdentityOf(terms), ignoreCase, others]);
}

function itemIdentityOf({ globs, subtrees, templates, types, tags }: QueryItem): string {
  return JSON.stringify([globs, subtrees, templates, types, tags].map((texts) => [...new Set(texts)].sort()));
}

const NO_NAMESPACES = { globs: [], subtrees: [], templates: [] };

/**
 * Adds the namespaces of `wanted` to `stored`. Returns `stored` itself if it has them all, and undefined if the filters
 * differ in other terms.
 */
export function grownFilter(stored: StoredFilter, wanted: StoredFilter): StoredFilter | undefined {
  if (!isSameFilter({ ...stored, ...NO_NAMESPACES }, { ...wanted, ...NO_NAMESPACES })) return undefined;
  const added = addedNamespaces(stored, wanted);
  if (added === undefined) return stored;
  const old = patternsOf(stored);
  const more = patternsOf(added);
  // If there would be too many globs, store the new ones as templates, which have a higher limit and match the same
  // names.
  const isFull = old.globs.length + more.globs.length > LIMITS.filterTerms;
  const moved = isFull ? more.globs.filter((glob) => TEMPLATE.test(glob)) : [];
  const globs = [...old.globs, ...more.globs.filter((glob) => !moved.includes(glob))];
  const templates = [...old.templates, ...more.templates, ...moved];
  return storedFilter({ ...stored, globs, templates, subtrees: [...old.subtrees, ...more.subtrees] }, stored);
}

const TEMPLATE = /^(\/(\*|[^/*?{}[\]()!\\]+))+$/;

/** Returns `wanted` with only the namespace patterns that `stored` lacks, or undefined if there are none. */
export function addedNamespaces(stored: StoredFilter, wanted: StoredFilter): StoredFilter | undefined {
  const added = patternsWithout(wanted, stored);
  return added && { ...wanted, ...added };
}

/** Whether the filter's namespaces have the form that a typed client derives from its definitions. */
export function hasOnlyTemplates(filter: StoredFilter): boolean {
  const { globs, subtrees } = patternsOf(filter);
  return subtrees.length === 0 && globs.every((glob) => TEMPLATE.test(glob));
}
