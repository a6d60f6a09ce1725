import { invalidArgument } from '../../base/index.js';
import type { EmptySelections } from '../../event/index.js';
import {
  type ConditionTerms,
  compileQuery,
  DEFAULT_GLOB,
  literalGlob,
  matchesQuery,
  namespaceProblem,
  type QueriedFields,
  type Query,
} from '../../event/index.js';
import { compileFilter, filterToProto, type proto } from '../../wire/index.js';
import { checkTexts } from '../options/arguments.js';
import { optionsCheck } from '../options/option-check.js';
import { warnOfTemplate } from '../options/template-warning.js';
import { warnOnce } from '../options/warnings.js';
import { type FilterOptions, filterOf } from '../read/filter-options.js';

/** An aggregate's events: a namespace and its descendants, or the matches of globs or of a query. */
export type AggregateScope = string | Pick<FilterOptions, 'glob' | 'subtree' | 'types' | 'tags' | 'anyOf'>;

type QueryScope = Exclude<AggregateScope, string>;

const checkScope = optionsCheck<QueryScope>({ glob: 'any', subtree: 'any', types: 'any', tags: 'any', anyOf: 'any' });

/**
 * The maximum depth of path components with a leading dot. Each level needs two globs, and a condition can have at most
 * 16.
 */
const DOTTED_LEVELS_MAX = 7;

/** Selects an aggregate's events in reads and conditions. */
export class Selector {
  readonly condition: ConditionTerms;
  /** Whether the condition covers every event that the filter selects. */
  readonly isExact: boolean;
  private readonly terms: proto.Filter;
  private isChecked: boolean;
  private json: string | undefined;
  private query: Query | undefined;

  /** Pass `condition` only if it selects fewer events than `terms`. */
  constructor(terms: proto.Filter, isChecked: boolean, condition?: ConditionTerms) {
    this.condition = condition ?? terms;
    this.isExact = condition === undefined;
    this.terms = terms;
    this.isChecked = isChecked;
  }

  /** Throws INVALID_ARGUMENT if a glob is invalid. */
  get filter(): proto.Filter {
    if (!this.isChecked) compileFilter(this.terms);
    this.isChecked = true;
    return this.terms;
  }

  /** A string that is the same for selectors with the same filter. */
  get key(): string {
    const { globs, subtrees, types, tags, anyOf } = this.terms;
    this.json ??= JSON.stringify([this.isExact, globs, subtrees, types, tags, anyOf]);
    return this.json;
  }

  /** Whether an event that a command appends belongs to the aggregate. */
  matches(event: QueriedFields): boolean {
    this.query ??= compileQuery(this.condition);
    return matchesQuery(this.query, event);
  }
}

/**
 * The selectors of an aggregate. Before cluster version 5, a subtree has to be selected with globs. Wildcards do not
 * match path components with a leading dot, so each level of such components below the namespace needs more globs.
 * Reads select one level more than has been seen so far. Conditions cover only the levels that have been seen, because
 * a restricted caller may have no access to deeper ones.
 */
export class Scope {
  /** Undefined if the scope is not a namespace, or if nodes would reject that namespace as a subtree. */
  readonly subtree: Selector | undefined;
  private readonly of: AggregateScope;
  /** Undefined if the scope is not a namespace. */
  private readonly namespace: string | undefined;
  private general: Selector | undefined;
  private dottedLevels = 0;

  /** `checkedFilter` is the valid filter of a query scope, if the caller has it. */
  constructor(
    of: AggregateScope,
    checkedFilter?: proto.Filter,
    isFromTemplate = false,
    emptySelections?: EmptySelections,
  ) {
    this.of = of;
    if (typeof of !== 'string' || of === '/') {
      this.general = checkedFilter
        ? new Selector(checkedFilter, true)
        : querySelector(of === '/' ? { glob: DEFAULT_GLOB } : of, emptySelections);
      return;
    }
    if (!isFromTemplate && /\*|\/\{\w+\}(\/|$)/.test(of))
      warnOnce(
        'FLOTILLA_LITERAL_PATTERN',
        `aggregate ${of}: a string is a literal namespace; for a pattern, pass { glob }`,
        '*',
      );
    if (of.endsWith('/'))
      warnOnce(
        'FLOTILLA_TRAILING_SLASH',
        `aggregate ${of}: covers everything below this path; is an id missing? If not, omit the slash`,
        '/',
      );
    const root = of.endsWith('/') ? of.slice(0, -1) : of;
    this.namespace = root;
    if (!root.endsWith('/') && namespaceProblem(root) === undefined)
      this.subtree = new Selector(subtreeFilter(root), true);
  }

  /** Names the aggregate in errors, and identifies it among the client's contended aggregates. */
  get name(): string {
    if (this.namespace !== undefined) return this.namespace;
    const terms = this.general?.condition;
    const isNarrowed = terms?.tags?.length || terms?.anyOf?.length;
    return (!isNarrowed && terms?.globs.join(', ')) || JSON.stringify(this.of);
  }

  /**
   * The selector to use if `subtree` is unavailable. It is replaced when {@link include} finds a deeper level of path
   * components with a leading dot.
   */
  get fallback(): Selector {
    this.general ??= dottedSelector(this.name, this.dottedLevels);
    return this.general;
  }

  /** Extends the fallback to cover a namespace below the aggregate's. */
  include(namespace: string): void {
    const root = this.namespace;
    if (root === undefined || !namespace.includes('/.', root.length) || !namespace.startsWith(`${root}/`)) return;
    const levels = namespace.slice(root.length).split('/.').length - 1;
    if (levels > DOTTED_LEVELS_MAX)
      throw invalidArgument(
        `${namespace}: an aggregate covers at most ${DOTTED_LEVELS_MAX} components with a leading dot`,
      );
    if (levels <= this.dottedLevels) return;
    this.dottedLevels = levels;
    this.general = undefined;
  }
}

function subtreeFilter(root: string): proto.Filter {
  return {
    globs: [],
    subtrees: [root],
    templates: [],
    types: [],
    tags: [],
    exclude: [],
    where: [],
    anyOf: [],
    ignoreCase: false,
  };
}

function dottedSelector(root: string, levels: number): Selector {
  const literal = literalGlob(root);
  const glob = [literal, `${literal}/**`];
  for (let level = 0; level <= levels; level++) glob.push(`${glob.at(-1)}/.*`, `${glob.at(-1)}/.*/**`);
  return new Selector(filterToProto({ globs: glob }), false, { globs: glob.slice(0, -2) });
}

function querySelector(of: QueryScope, emptySelections?: EmptySelections): Selector {
  checkScope(of, 'of');
  const { glob, subtree, types, tags, anyOf } = of;
  if ([subtree, types, tags, anyOf].every((term) => term === undefined)) {
    const globs = typeof glob === 'string' ? [glob] : (glob ?? []);
    checkTexts(globs, 'glob');
    if (globs.length === 0) throw invalidArgument('glob: at least one glob is required, or tags, types or anyOf');
    warnOfTemplate(globs, 'glob');
    return new Selector(filterToProto({ globs }), false);
  }
  return new Selector(filterOf({ glob, subtree, types, tags, anyOf }, emptySelections), true);
}
