/**
 * Implements `contains`, `unevaluatedItems` and `unevaluatedProperties`. Ajv gives wrong results for them, because it
 * tracks evaluated items as a count and ignores an `if` without branches.
 */
import { isRecord } from '../base/index.ts';
import type { SchemaObject } from './dialects.ts';
import { type Effort, KEY_STEPS } from './effort.ts';
import type { Patterns } from './patterns.ts';
import { type Applied, appliedBy, type Subschema } from './subschemas.ts';
import type { Check, Failure } from './violation.ts';

export interface Evaluator {
  readonly effort: Effort;
  readonly patterns: Patterns;
  /** Validates against a subschema that was compiled separately. */
  evaluate(schema: Subschema, value: unknown): Failure | undefined;
}

export function memberChecks(schema: Subschema, evaluator: Evaluator): Check[] {
  return schema.applied.flatMap((applied) => {
    if (applied.keyword === 'contains') return contains(applied.schema, schema.assertions, evaluator);
    return applied.keyword.startsWith('unevaluated') ? unevaluated(schema, applied, evaluator) : [];
  });
}

function contains(wanted: Subschema, { minContains = 1, maxContains }: SchemaObject, evaluator: Evaluator): Check {
  const min = Number(minContains);
  const max = Number(maxContains ?? Infinity);
  const reason = `must contain at least ${min}${max === Infinity ? '' : ` and no more than ${max}`} valid item(s)`;
  return (value) => {
    if (!Array.isArray(value)) return undefined;
    let count = 0;
    for (const item of value) {
      if (count >= min && max === Infinity) break;
      if (evaluator.evaluate(wanted, item) === undefined) count++;
    }
    return count >= min && count <= max ? undefined : reason;
  };
}

/** Must run after the other keywords of `schema` have passed. */
function unevaluated(schema: Subschema, rest: Applied, evaluator: Evaluator): Check {
  const isItems = rest.keyword === 'unevaluatedItems';
  const reason = `is not allowed by ${rest.keyword}`;
  return (value) => {
    if (!(isItems ? Array.isArray(value) : isRecord(value))) return undefined;
    const members = value as SchemaObject;
    const keys = new Set(Object.keys(members));
    evaluator.effort.spend(2 * KEY_STEPS * (1 + keys.size));
    removeEvaluated(schema, { members, keys, rest, evaluator });
    for (const key of keys) {
      const failure = rest.schema.verdict === false ? reason : evaluator.evaluate(rest.schema, members[key]);
      if (failure !== undefined) return { key, failure };
    }
    return undefined;
  };
}

interface Search {
  /** An object, or an array with its indexes as keys. */
  readonly members: SchemaObject;
  /** The keys that no subschema has evaluated so far. */
  readonly keys: Set<string>;
  readonly rest: Applied;
  readonly evaluator: Evaluator;
}

/** Removes the keys that a schema evaluates. The value is known to satisfy that schema. */
function removeEvaluated(schema: Subschema, search: Search): void {
  const { members, keys, rest, evaluator } = search;
  evaluator.effort.spend(KEY_STEPS * schema.applied.length);
  for (const applied of schema.applied) {
    if (keys.size === 0) return;
    if (applied === rest) continue;
    if (Array.isArray(members)) removeItems(schema, applied, search);
    else removeProperties(applied, search);
    for (const each of satisfiedInPlace(schema, applied, search)) removeEvaluated(each.schema, search);
  }
}

function removeItems({ dialect }: Subschema, { keyword, name, schema }: Applied, search: Search): void {
  const { members, keys, evaluator } = search;
  if (keyword === 'items' || keyword === 'unevaluatedItems') keys.clear();
  else if (keyword === 'prefixItems') keys.delete(name);
  else if (keyword === 'contains' && dialect !== '2019-09')
    for (const key of keys) if (evaluator.evaluate(schema, members[key]) === undefined) keys.delete(key);
}

function removeProperties({ keyword, name }: Applied, { keys, evaluator }: Search): void {
  if (keyword === 'additionalProperties' || keyword === 'unevaluatedProperties') keys.clear();
  else if (keyword === 'properties') keys.delete(name);
  else if (keyword === 'patternProperties')
    for (const key of keys) if (evaluator.patterns.compile(name).test(key)) keys.delete(key);
}

function satisfiedInPlace(parent: Subschema, applied: Applied, { members, evaluator }: Search): Applied[] {
  const holds = (): boolean => evaluator.evaluate(applied.schema, members) === undefined;
  switch (applied.keyword) {
    case '$ref':
    case 'allOf':
      return [applied];
    case 'anyOf':
    case 'oneOf':
      return holds() ? [applied] : [];
    case 'if':
      return holds() ? [applied, ...appliedBy(parent, 'then')] : appliedBy(parent, 'else');
    case 'dependencies':
      return isRecord(members) && Object.hasOwn(members, applied.name) ? [applied] : [];
    default:
      return [];
  }
}
