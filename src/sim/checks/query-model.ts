import {
  compileGlob,
  isSystemNamespace,
  type QueriedFields,
  type QueryItem,
  type QueryTerms,
} from '../../event/index.ts';

/** Interprets the terms directly, so that a check does not share mistakes with the compiled query. */
export function isSelectedBy(terms: QueryTerms, event: QueriedFields): boolean {
  const { anyOf = [] } = terms;
  return matches(terms, event) && (anyOf.length === 0 || anyOf.some((item) => matches(item, event)));
}

function matches(item: QueryItem, { namespace, type = '', tags: own = [] }: QueriedFields): boolean {
  const { globs = [], subtrees = [], types = [], tags = [] } = item;
  if ((types.length > 0 && !types.includes(type)) || tags.some((tag) => !own.includes(tag))) return false;
  if (globs.length + subtrees.length === 0) return !isSystemNamespace(namespace);
  const isBelow = (root: string): boolean => `${namespace}/`.startsWith(`${root}/`);
  return subtrees.some(isBelow) || globs.some((glob) => compileGlob(glob).matches(namespace));
}
