/**
 * Replacements for some of Ajv's assertions. Ajv divides in binary floating point, compares array items pairwise, and
 * calls the `valueOf` property of the objects that it compares.
 */
import { isRecord } from '../base/index.ts';
import type { SchemaObject } from './dialects.ts';
import type { Effort } from './effort.ts';
import { type Check, withDetail } from './violation.ts';

/** Converting a value to text takes about this many times as long as testing it. */
const TEXT_STEPS = 20;

export function valueChecks(assertions: SchemaObject, effort: Effort): Check[] {
  const { const: constant, enum: allowed, multipleOf, uniqueItems } = assertions;
  const checks: Check[] = [];
  if (constant !== undefined) checks.push(among([constant], withDetail('must be equal to constant', constant), effort));
  if (Array.isArray(allowed))
    checks.push(among(allowed, withDetail('must be equal to one of the allowed values', allowed), effort));
  if (typeof multipleOf === 'number') checks.push(multiple(multipleOf, effort));
  if (uniqueItems === true)
    checks.push((value) =>
      Array.isArray(value) && new Set(value.map((item) => canonicalText(item, effort))).size < value.length
        ? 'must NOT have duplicate items'
        : undefined,
    );
  return checks;
}

const isComposite = (value: unknown): boolean => typeof value === 'object' && value !== null;

function among(allowed: readonly unknown[], reason: string, effort: Effort): Check {
  const scalars = new Set(allowed.filter((each) => !isComposite(each)));
  const texts = new Set(allowed.filter(isComposite).map((each) => canonicalText(each)));
  return (value) => {
    if (typeof value === 'string') effort.spend(value.length / 256);
    const isAllowed = isComposite(value)
      ? texts.size > 0 && texts.has(canonicalText(value, effort))
      : scalars.has(value);
    return isAllowed ? undefined : reason;
  };
}

/** Serializes a value so that equal values produce the same text, regardless of key order. */
function canonicalText(value: unknown, effort?: Effort): string {
  let text: string;
  if (Array.isArray(value)) text = `[${value.map((item) => canonicalText(item, effort))}]`;
  else if (isRecord(value)) {
    const keys = Object.keys(value).sort();
    text = `{${keys.map((key) => `${JSON.stringify(key)}:${canonicalText(value[key], effort)}`)}}`;
  } else text = typeof value === 'string' ? JSON.stringify(value) : String(value);
  effort?.spend(TEXT_STEPS + text.length / 16);
  return text;
}

function multiple(divisor: number, effort: Effort): Check {
  const reason = `must be multiple of ${divisor}`;
  const unit = decimalOf(divisor);
  return (value) => {
    if (typeof value !== 'number' || value === 0) return undefined;
    if (Number.isSafeInteger(divisor) && value % divisor === 0) return undefined;
    const dividend = decimalOf(value);
    if (dividend === undefined || unit === undefined) return reason;
    const shift = dividend.exponent - unit.exponent;
    effort.spend(TEXT_STEPS + Math.abs(shift));
    // The digits have no trailing zeros, so a number with more decimal places than the unit is not a multiple.
    return shift >= 0 && (dividend.digits * 10n ** BigInt(shift)) % unit.digits === 0n ? undefined : reason;
  };
}

/** The shortest decimal form of a number, as `digits` × 10^`exponent`. Undefined for zero and infinity. */
function decimalOf(value: number): { readonly digits: bigint; readonly exponent: number } | undefined {
  if (value === 0 || !Number.isFinite(value)) return undefined;
  const text = Math.abs(value).toExponential();
  const end = text.indexOf('e');
  const digits = text.charAt(0) + text.slice(2, end);
  return { digits: BigInt(digits), exponent: Number(text.slice(end + 1)) - digits.length + 1 };
}
