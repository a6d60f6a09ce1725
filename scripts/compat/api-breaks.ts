import { type ApiReport, CLASS, INTERNAL, type Members, type Shape } from './api-report.ts';

/**
 * Whether programs pass a value in or receive it. An exported type can be used either way, so only removals from it
 * count as breaking.
 */
type Direction = 'in' | 'out' | 'either';

const OPPOSITE = { in: 'out', out: 'in', either: 'either' } as const;

/**
 * Lists the changes that can break a program written for `released`: a removed export, member or union variant, a newly
 * required input, and an output that may now be absent or of another primitive type. Outputs may gain members, object
 * variants and literals such as error codes.
 */
export function apiBreaks(released: ApiReport, current: ApiReport): string[] {
  const comparison = new Comparison(released.types, current.types);
  const breaks = Object.entries(released.exports).flatMap(([name, before]) => {
    const after = current.exports[name];
    if (after === undefined) return [`${name}: removed`];
    return comparison.shapes(name, before, after, name.includes(' value ') ? 'out' : 'either');
  });
  return [...new Set(breaks)].sort();
}

class Comparison {
  private readonly released: Members;
  private readonly current: Members;
  private readonly results = new Map<string, string[]>();

  constructor(released: Members, current: Members) {
    this.released = released;
    this.current = current;
  }

  shapes(path: string, before: Shape, after: Shape, direction: Direction): string[] {
    const olds = variantsOf(before, this.released);
    const news = variantsOf(after, this.current);
    const expected = direction === 'out' && olds.length > 1 ? olds.filter((old) => !isNullish(old)) : olds;
    const lost = expected.flatMap((old) => {
      const candidates = news.flatMap((each) => {
        const breaks = this.variants(path, old, each, direction);
        return breaks === undefined ? [] : [breaks];
      });
      return candidates.sort((a, b) => a.length - b.length)[0] ?? [`${path}: no longer ${labelOf(old)}`];
    });
    if (direction !== 'out' || olds.includes('void') || olds.includes('unknown')) return lost;
    const added = news.filter(
      (each) => isPrimitive(each) && !olds.includes(each) && !olds.map(primitiveOf).includes(labelOf(each)),
    );
    return [...lost, ...added.map((each) => `${path}: may now be ${labelOf(each)}`)];
  }

  /** Returns undefined if the two are different kinds of type. */
  private variants(path: string, before: Shape, after: Shape, direction: Direction): string[] | undefined {
    if (before === 'void' || before === INTERNAL || (after === 'unknown' && direction === 'in')) return [];
    const old = resolve(before, this.released);
    const now = resolve(after, this.current);
    if (!isMembers(old) || !isMembers(now)) return old === now || primitiveOf(old) === now ? [] : undefined;
    // A type that has gained parameters is compared by its members.
    if (now['(of)'] !== undefined && !('(of)' in old)) return this.variants(path, before, now['(of)'], direction);
    // Programs cannot construct these types. They only forward values from Flotilla, which are checked as outputs.
    if (direction === 'in' && (CLASS in old || 'exposition' in old)) return [];
    if (typeof before !== 'string') return this.members(path, old, now, direction);
    const key = JSON.stringify([before, after, direction]);
    if (!this.results.has(key)) {
      // Assume that a recursive reference is compatible, so that the type's other members decide the result.
      this.results.set(key, []);
      this.results.set(key, this.members(before.slice(1), old, now, direction));
    }
    return this.results.get(key);
  }

  private members(path: string, before: Members, after: Members, direction: Direction): string[] {
    const directionOf = (key: string): Direction => (/^arg\d/.test(key) ? OPPOSITE[direction] : direction);
    const changed = Object.entries(before).flatMap(([key, shape]) => {
      if (key === CLASS) return [];
      const name = key.replace(/\?$/, '');
      const now = after[name] ?? (`${name}?` in after ? [after[`${name}?`] ?? [], 'undefined'] : undefined);
      if (now === undefined) return [`${path}.${name}: removed`];
      const old = key === name || direction === 'either' ? shape : [shape, 'undefined'];
      return this.shapes(`${path}.${name}`, old, now, directionOf(key));
    });
    const required = Object.keys(after).filter(
      (key) => directionOf(key) === 'in' && /\w$/.test(key) && !(key in before),
    );
    return [...changed, ...required.map((key) => `${path}.${key}: now required`)];
  }
}

function resolve(shape: Shape, types: Members): Shape {
  return typeof shape === 'string' && shape.startsWith('$') ? (types[shape] ?? shape) : shape;
}

function variantsOf(shape: Shape, types: Members): Shape[] {
  const resolved = resolve(shape, types);
  return Array.isArray(resolved) ? resolved.flatMap((each) => variantsOf(each, types)) : [shape];
}

function isMembers(shape: Shape): shape is Members {
  return typeof shape === 'object' && !Array.isArray(shape);
}

function isNullish(shape: Shape): boolean {
  return shape === 'undefined' || shape === 'null';
}

function isPrimitive(shape: Shape): boolean {
  return isNullish(shape) || /^(string|number|bigint|boolean)$/.test(labelOf(shape));
}

function primitiveOf(literal: Shape): string | undefined {
  return typeof literal === 'string' && /^(".*"|-?\d+|true|false)$/.test(literal)
    ? typeof JSON.parse(literal)
    : undefined;
}

function labelOf(shape: Shape): string {
  return typeof shape === 'string' ? shape : `{ ${Object.keys(shape).join(', ')} }`;
}
