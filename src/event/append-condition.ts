import { invalidArgument, LIMITS } from '../base/index.js';
import type { EventId } from './event.js';
import type { NamespaceFilter } from './glob.js';
import { compileNamespaces } from './namespace-filter.js';

/** Selects events whose presence makes an append fail. */
export interface ConditionTerms {
  /** Their namespace matches any of these, 1 to 16 … */
  readonly globs: readonly string[];
  /** … and none of these. */
  readonly exclude?: readonly string[] | undefined;
  /** Event types to match. If empty, all types match. */
  readonly types?: readonly string[] | undefined;
  /** Match only events after this one. Default: the whole stream. */
  readonly after?: EventId | undefined;
}

export interface AppendCondition {
  readonly terms: ConditionTerms;
  readonly namespaces: NamespaceFilter;
  /** What it takes to hold one character of a name against its patterns, about. */
  readonly steps: number;
  /** Any of these; empty: all. */
  readonly types: readonly string[];
  /** Counter of the event behind which they come; 0: wherever they are. */
  readonly afterCounter: number;
}

/** The last event of a batch that has this namespace and type. */
export interface LastEvent {
  readonly namespace: string;
  /** Empty: it has none. */
  readonly type: string;
  /** In the batch, from 0. */
  readonly position: number;
}

/** Throws INVALID_ARGUMENT, which names the field, such as `conditions[0].globs`. */
export function compileConditions(conditions: readonly ConditionTerms[]): AppendCondition[] {
  if (conditions.length > LIMITS.appendConditions)
    throw invalidArgument(
      `conditions: ${conditions.length} conditions exceed the limit of ${LIMITS.appendConditions} per append`,
    );
  return conditions.map((terms, at) => compileCondition(terms, `conditions[${at}]`));
}

function compileCondition(terms: ConditionTerms, field: string): AppendCondition {
  const { globs, exclude = [], types = [], after } = terms;
  const { length } = globs;
  if (length < 1 || length > LIMITS.conditionGlobs)
    throw invalidArgument(`${field}.globs: ${length} patterns; specify 1 to ${LIMITS.conditionGlobs}`);
  const others = exclude.length + types.length;
  if (others > LIMITS.filterTerms)
    throw invalidArgument(`${field}: ${others} exclusions and types exceed the limit of ${LIMITS.filterTerms}`);
  if (types.includes('')) throw invalidArgument(`${field}.types: must not contain an empty type`);
  return {
    terms,
    namespaces: compileNamespaces({ globs, exclude }, `${field}.`),
    steps: [...globs, ...exclude].reduce((sum, { length }) => sum + 1 + length / 32, 0),
    types,
    afterCounter: after?.counter ?? 0,
  };
}
