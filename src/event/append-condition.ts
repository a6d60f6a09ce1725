import { invalidArgument, LIMITS } from '../base/index.js';
import type { EventId } from './event.js';
import type { NamespaceFilter } from './glob.js';
import { compileNamespaces } from './namespace-filter.js';

/** Selects events whose presence makes an append fail. */
export interface ConditionTerms {
  /** The namespace must match one of these 1 to 16 globs. */
  readonly globs: readonly string[];
  /** The namespace must not match any of these globs. */
  readonly exclude?: readonly string[] | undefined;
  /** Event types to match. If empty, all types match. */
  readonly types?: readonly string[] | undefined;
  /** Match only events after this one. Default: the whole stream. */
  readonly after?: EventId | undefined;
}

export interface AppendCondition {
  readonly terms: ConditionTerms;
  readonly namespaces: NamespaceFilter;
  /** The approximate cost of matching one character of a namespace against all of its globs. */
  readonly steps: number;
  /** Event types to match. If empty, all types match. */
  readonly types: readonly string[];
  /** Only events after this counter match. 0 means the whole stream. */
  readonly afterCounter: number;
}

/** The last event of a batch that has this namespace and type. */
export interface LastEvent {
  readonly namespace: string;
  /** Empty if the event has no type. */
  readonly type: string;
  /** The zero-based position in the batch. */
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
