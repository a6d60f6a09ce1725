import type { Ajv, ValidateFunction } from 'ajv';
import { isRecord, messageOf, type Work } from '../base/index.ts';
import { compilerWith } from './ajv.ts';
import { NAMED, type SchemaObject } from './dialects.ts';
import { Effort, KEY_STEPS } from './effort.ts';
import { type Evaluator, memberChecks } from './member-checks.ts';
import { Patterns } from './patterns.ts';
import { SchemaError } from './schema-error.ts';
import { type Applied, appliedBy, type Subschema, type Subschemas } from './subschemas.ts';
import { valueChecks } from './value-checks.ts';
import type { Check, Failure } from './violation.ts';

/** A draft-07 schema for Ajv. `steps` is its fixed cost. Costs that depend on the value are charged at run time. */
interface Translated {
  readonly schema: SchemaObject | boolean;
  readonly steps: number;
}

interface Compiled {
  readonly validate: ValidateFunction;
  readonly steps: number;
}

/** Keywords that this module evaluates instead of Ajv. */
const OWN_ASSERTION = /^(?:const|enum|multipleOf|uniqueItems|m..Contains)$/;
const OWN_APPLICATOR = /^(?:\$ref|contains|unevaluated.*)$/;
/**
 * Keywords whose subschemas are compiled separately. Otherwise Ajv would copy the property name, which may be long, for
 * every failure.
 */
const ANY_PROPERTY = /^(?:additional|pattern)Properties$/;
/** Keywords whose results `unevaluatedItems` and `unevaluatedProperties` depend on. */
const BRANCH = /^(?:anyOf|oneOf|if)$/;
const LISTS_KEYS = /^(?:(?:additional|pattern|min|max)Properties|propertyNames)$/;

const CALL_STEPS = 8;
/** The maximum subschema depth in one compiled function. The size of Ajv's code is quadratic in it. */
const FUNCTION_DEPTH = 12;

/** Compiles subschemas with Ajv, and counts the effort of running them. */
export class Validator implements Evaluator {
  readonly effort = new Effort();
  readonly patterns: Patterns;
  /** Subschemas that are compiled as separate functions. Every other one is part of its parent's function. */
  private readonly separate: Set<Subschema>;
  private readonly functions = new Map<Subschema, Compiled>();
  private readonly ajv: Ajv;

  /** Throws {@link SchemaError}. */
  constructor({ root, all }: Subschemas, patternStepsMax: number) {
    this.patterns = new Patterns(this.effort, patternStepsMax);
    const applied = all.flatMap((schema) => schema.applied);
    const needsBranches = applied.some(({ keyword }) => keyword.startsWith('unevaluated'));
    const isSeparate = ({ keyword }: Applied): boolean =>
      OWN_APPLICATOR.test(keyword) || ANY_PROPERTY.test(keyword) || (needsBranches && BRANCH.test(keyword));
    this.separate = new Set([root, ...applied.filter(isSeparate).map(({ schema }) => schema)]);
    for (const schema of all) this.compilePatterns(schema);
    this.ajv = compilerWith(this.patterns);
  }

  /** Compiles one function per step. Otherwise each is compiled on first use. */
  *compiling(): Work<void> {
    for (const schema of this.separate) {
      yield;
      this.compile(schema);
    }
  }

  private compile(subschema: Subschema): Compiled {
    const { schema, steps } = this.translate(subschema);
    const compiled = { validate: this.ajv.compile(schema), steps: CALL_STEPS + steps };
    this.functions.set(subschema, compiled);
    return compiled;
  }

  evaluate(schema: Subschema, value: unknown): Failure | undefined {
    const { validate, steps } = this.functions.get(schema) ?? this.compile(schema);
    this.effort.enter(steps);
    const failure = validate(value) ? undefined : (validate.errors ?? []);
    validate.errors = null;
    this.effort.leave();
    return failure;
  }

  private compilePatterns(schema: Subschema): void {
    try {
      const { pattern } = schema.assertions;
      if (typeof pattern === 'string') this.patterns.compile(pattern);
      for (const { name } of appliedBy(schema, 'patternProperties')) this.patterns.compile(name);
    } catch (error) {
      throw new SchemaError(schema.place, messageOf(error));
    }
  }

  private callTo(schema: Subschema): Check {
    return (value) => this.evaluate(schema, value);
  }

  private translate(subschema: Subschema, depth = 1): Translated {
    const { verdict, assertions, applied } = subschema;
    if (verdict !== undefined) return { schema: verdict, steps: 1 };
    const schema = Object.fromEntries(Object.entries(assertions).filter(([keyword]) => !OWN_ASSERTION.test(keyword)));
    const keywords = [...Object.keys(assertions), ...applied.map(({ keyword }) => keyword)];
    const cost = {
      fixed: 1 + Object.keys(assertions).length + [assertions['required'] ?? []].flat().length,
      item: 0,
      key: KEY_STEPS * keywords.filter((keyword) => LISTS_KEYS.test(keyword)).length,
      character: keywords.filter((keyword) => keyword.endsWith('Length')).length / 8,
    };
    for (const { keyword, name, schema: child } of applied) {
      if (OWN_APPLICATOR.test(keyword)) continue;
      if (depth === FUNCTION_DEPTH) this.separate.add(child);
      const isCalled = this.separate.has(child) && child.verdict === undefined;
      const translated = isCalled
        ? { schema: { before: this.callTo(child) }, steps: 1 }
        : this.translate(child, depth + 1);
      cost[COST_KINDS[keyword] ?? 'fixed'] += translated.steps;
      const isAfterTuple = keyword === 'items' && keywords.includes('prefixItems');
      insert(schema, isAfterTuple ? 'additionalItems' : keyword, name, translated.schema);
    }
    schema['before'] = inOrder([
      ...(cost.item + cost.key + cost.character > 0 ? [chargeBySize(cost, this.effort)] : []),
      ...appliedBy(subschema, '$ref').map((each) => this.callTo(each.schema)),
      ...valueChecks(assertions, this.effort),
    ]);
    schema['after'] = inOrder(memberChecks(subschema, this));
    return { schema, steps: cost.fixed };
  }
}

const COST_KINDS: Readonly<Record<string, 'item' | 'key'>> = { items: 'item', propertyNames: 'key' };

function chargeBySize(steps: Readonly<Record<'item' | 'key' | 'character', number>>, effort: Effort): Check {
  return (value) => {
    if (typeof value === 'string') effort.spend(steps.character * value.length);
    else if (Array.isArray(value)) effort.spend(steps.item * value.length);
    else if (steps.key > 0 && isRecord(value))
      for (const key of Object.keys(value)) effort.spend(steps.key + key.length / 4);
    return undefined;
  };
}

function inOrder([first, ...others]: readonly Check[]): Check | undefined {
  const rest = others.length === 0 ? undefined : inOrder(others);
  return first && rest ? (value) => first(value) ?? rest(value) : first;
}

/** Adds a subschema under the draft-07 form of its keyword. Ajv skips the name `__proto__`, so it is rewritten. */
function insert(schema: Record<string, unknown>, keyword: string, name: string, child: unknown): void {
  if (keyword === 'dependencies' && name === '__proto__')
    insert(schema, 'allOf', '', { if: { not: { type: 'object', required: [name] } }, else: child });
  else if (name === '__proto__')
    insert(schema, 'patternProperties', keyword === 'properties' ? '^__proto__$' : '(?:__proto__)', child);
  else if (NAMED.has(keyword)) {
    schema[keyword] ??= {};
    const named = schema[keyword] as Record<string, unknown>;
    named[name] = Object.hasOwn(named, name) ? { allOf: [named[name], child] } : child;
  } else if (keyword === 'prefixItems' || keyword.endsWith('Of')) {
    const list = keyword === 'prefixItems' ? 'items' : keyword;
    schema[list] ??= [];
    (schema[list] as unknown[]).push(child);
  } else schema[keyword] = child;
}
