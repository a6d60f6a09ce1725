/**
 * Decides which filters and conditions a caller may use if it is restricted to some namespaces, its *scope*.
 *
 * A verdict comes from the text of the filter, never from the stored events, because it must also hold for future
 * ones. If that text does not prove that the filter stays within the scope, the answer is no. With the scope `/a/**`:
 *
 * | Filter                    | selectsWithin | asksWithin | narrowedToScope    | Reason                           |
 * |---------------------------|---------------|------------|--------------------|----------------------------------|
 * | glob /a/1                 | yes           | yes        | unchanged          | The scope matches this name      |
 * | glob or template /a/*     | yes           | yes        | unchanged          | It starts with the granted path  |
 * | globs /a/1 and /b/1       | no            | no         | unchanged          | Every glob must be within        |
 * | glob /a/.x                | no            | no         | unchanged          | The scope's ** skips such a name |
 * | glob /a/1 with ignoreCase | no            | no         | unchanged          | It also selects /A/1             |
 * | subtree /a/1              | no            | yes        | globs /a/1 /a/1/** | It also selects /a/1/.x          |
 * | subtree /a                | no            | no         | globs /a /a/**     | The scope lacks /a itself        |
 * | only a type               | no            | no         | adds glob /a/**    | It selects every namespace       |
 * | anyOf /a/1 or /a/2        | yes           | yes        | unchanged          | Every item is within             |
 * | anyOf /a/1 or a type      | no            | no         | adds glob /a/**    | One item selects every namespace |
 * | anyOf /a/1 or /b/1        | no            | no         | unchanged          | One item names another namespace |
 * | glob /a/* and anyOf /b/1  | yes           | yes        | unchanged          | The glob restricts every item    |
 *
 * A consumer group or projection is accepted if its narrowed filter passes `selectsWithin`. A condition is accepted if
 * it passes either test, and a snapshot if it passes `asksWithin`.
 */
import { FlotillaError } from '../../base/index.ts';
import type { FilterTerms } from '../../codecs/index.ts';
import {
  type ConditionTerms,
  compileGlob,
  isLiteralGlob,
  isSystemNamespace,
  literalGlob,
  type NamespaceSelectors,
  type QueryTerms,
  selectsNamespaces,
} from '../../event/index.ts';
import { isCovered, isCoveredBy, type Scope } from '../context/authorize.ts';

/** Whether the filter can select only events within the scope. */
export function selectsWithin(terms: QueryTerms, scope: Scope): boolean {
  return !terms.ignoreCase && isConfined(terms, (selectors) => areWithin(selectors, scope));
}

/**
 * Like {@link selectsWithin}, but accepts a subtree even though it includes names with a leading dot, which no wildcard
 * in a permission covers.
 */
export function asksWithin(terms: QueryTerms, scope: Scope): boolean {
  return !terms.ignoreCase && isConfined(terms, (selectors) => areWithin(withSubtreeGlobs(selectors), scope));
}

/**
 * Narrows a filter that will be stored to the caller's scope, unless the filter names namespaces itself. The result
 * must still pass {@link selectsWithin}.
 */
export function narrowedToScope(terms: FilterTerms, scope: Scope): FilterTerms {
  if (selectsWithin(terms, scope)) return terms;
  const { globs = [], subtrees = [], templates = [], anyOf = [] } = terms;
  if (subtrees.length > 0) return { ...terms, ...withSubtreeGlobs(terms) };
  const isEverything = templates.length === 0 && globs.every((glob) => compileGlob(glob).everything);
  const exceeds = anyOf.some((item) => selectsNamespaces(item) && !areWithin(withSubtreeGlobs(item), scope));
  // The wildcards of a permission skip leading dots.
  return isEverything && !exceeds ? { ...terms, globs: scope.globs, skipDotted: true } : terms;
}

/**
 * Throws PERMISSION_DENIED unless every item names namespaces within the scope, because a failed condition reports the
 * conflicting event. Returns the conditions with their subtrees restricted to the scope.
 */
export function conditionsWithin(conditions: readonly ConditionTerms[], scope: Scope): ConditionTerms[] {
  return conditions.map((terms, at) => {
    // Derived tags and unknown kinds have other templates than their condition.
    if (selectsWithin(terms, scope))
      return terms.derivedTags || terms.definedKinds ? { ...terms, within: scope.globs } : terms;
    if (asksWithin(terms, scope)) return { ...terms, within: scope.globs };
    const needed = terms.globs.length === 0 ? ', and each item needs a glob' : '';
    throw new FlotillaError(
      'PERMISSION_DENIED',
      `conditions[${at}].globs: the caller may only use namespaces under ${scope.globs.join(', ')}${needed}`,
    );
  });
}

/** The terms outside `anyOf` apply to every item, so either they or all items must pass the test. */
function isConfined(terms: QueryTerms, test: (selectors: NamespaceSelectors) => boolean): boolean {
  const { anyOf = [] } = terms;
  return test(terms) || (anyOf.length > 0 && anyOf.every(test));
}

/** Whether the selectors name some namespaces, and each of them is within the scope. */
function areWithin(selectors: NamespaceSelectors, scope: Scope): boolean {
  const { globs = [], subtrees = [], templates = [] } = selectors;
  // Unlike `isCoveredBy`, this compiles nothing, because there may be hundreds of templates.
  const isTemplateWithin = (template: string): boolean =>
    isLiteralGlob(template) ? scope.matches(template) : scope.globs.some((granted) => isCovered(template, granted));
  // A subtree includes names with a leading dot at any depth, so only a permission for everything covers it.
  const isSubtreeWithin = (root: string): boolean =>
    !isSystemNamespace(root) &&
    scope.globs.some((granted) => granted.endsWith('**/*') && compileGlob(granted).everything);
  return (
    selectsNamespaces(selectors) &&
    globs.every((glob) => isCoveredBy(scope, glob)) &&
    templates.every(isTemplateWithin) &&
    subtrees.every(isSubtreeWithin)
  );
}

/** Replaces each subtree with the globs that match its names without a leading dot. */
function withSubtreeGlobs({ globs = [], subtrees = [], templates }: NamespaceSelectors): NamespaceSelectors {
  const below = subtrees.map(literalGlob).flatMap((root) => [root, `${root}/**`]);
  return { globs: [...globs, ...below], subtrees: [], templates };
}
