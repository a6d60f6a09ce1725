/*
 * Reasons about all namespaces at once. A pattern is read one component at a time, and names that leave every pattern
 * in the same state form a class. The classes are a superset of what can occur, and wildcards match leading dots.
 */
import { compileGlob, type Glob, isDefaultGlob, isLiteralGlob } from './glob.ts';
import type { NamespaceSelectors } from './namespace-filter.ts';

/** One component of a pattern. `any` also matches an empty component, and `deep` any number of components. */
type Part =
  | { readonly kind: 'any' | 'parameter' | 'deep' }
  | { readonly kind: 'literal'; readonly text: string }
  | { readonly kind: 'partial'; readonly text: string; readonly glob: Glob; readonly ignoreCase: boolean };

export type Pattern = readonly Part[];

/** A component of a class of names. One that is not literal stands for many. */
export interface Component {
  readonly text: string;
  readonly isLiteral: boolean;
}

interface Position {
  readonly id: number;
  readonly pattern: Pattern;
  /** Both are undefined at the end of the pattern. */
  readonly part?: Part;
  readonly next?: Position;
}

const ANY: Part = { kind: 'any' };
const DEEP: Part = { kind: 'deep' };
/** A slash in a character class separates nothing. */
const COMPONENTS = /(?<=^|\/)(?:\[!?.[^\]]*\]|[^/])*/gs;

/** Without any selector, one pattern matches every name. */
export function patternsOfSelectors(selectors: NamespaceSelectors, ignoreCase = false): Pattern[] {
  const { globs = [], templates = [], subtrees = [] } = selectors;
  const patterns = [
    ...[...globs, ...templates].map((glob) => patternOfGlob(glob, ignoreCase)),
    ...subtrees.map((root): Pattern => [...root.split('/').map((text): Part => ({ kind: 'literal', text })), DEEP]),
  ];
  return patterns.length === 0 ? [[DEEP]] : patterns;
}

/** Matches the namespaces of a valid template such as `/orders/{id}`, but none below them. */
export function patternOfTemplate(template: string | undefined): Pattern {
  const partOf = (text: string): Part => (text.startsWith('{') ? { kind: 'parameter' } : { kind: 'literal', text });
  return template?.split('/').map(partOf) ?? [];
}

function patternOfGlob(glob: string, ignoreCase: boolean): Pattern {
  if (isDefaultGlob(glob)) return [DEEP];
  const parts = (glob.match(COMPONENTS) ?? []).map((text): Part => {
    if (text === '*' || text === '**') return text === '*' ? ANY : DEEP;
    if (isLiteralGlob(text) && (!ignoreCase || text.toLowerCase() === text.toUpperCase()))
      return { kind: 'literal', text };
    return { kind: 'partial', text, glob: compileGlob(nameEndingIn(text, ignoreCase)), ignoreCase };
  });
  return parts.at(-1) === DEEP ? [...parts.slice(0, -1), ANY, DEEP] : parts;
}

/** The parent keeps a component from being empty, or from naming a system namespace. */
function nameEndingIn(component: string, ignoreCase: boolean): string {
  return `x/${ignoreCase ? component.toLowerCase() : component}`;
}

/** The names that begin with the same components, as far as some patterns can distinguish them. */
export class NamespaceClass {
  /** Equal for classes that behave alike from here on. */
  readonly id: string;
  private readonly positions: readonly Position[];

  private constructor(reached: readonly (Position | undefined)[]) {
    const positions = new Set<Position>();
    for (let position of reached)
      for (; position !== undefined; position = position.part === DEEP ? position.next : undefined)
        positions.add(position);
    this.positions = [...positions].sort((one, other) => one.id - other.id);
    this.id = this.positions.map(({ id }) => id).join();
  }

  /** The class before the first component. */
  static of(patterns: readonly Pattern[]): NamespaceClass {
    let id = 0;
    const chained = (pattern: Pattern): Position =>
      pattern.reduceRight<Position>((next, part) => ({ id: id++, pattern, part, next }), { id: id++, pattern });
    return new NamespaceClass(patterns.map(chained));
  }

  /** A measure of the work that the class took. */
  get size(): number {
    return this.positions.length + 1;
  }

  /** The patterns that match these names. */
  matching(): Pattern[] {
    return this.positions.filter(({ part }) => part === undefined).map(({ pattern }) => pattern);
  }

  /** Whether a pattern that passes the test matches these names, or may match longer ones. */
  mayMatch(test: (pattern: Pattern) => boolean): boolean {
    return this.positions.some(({ pattern }) => test(pattern));
  }

  /** Yields the classes that are one component longer. Their number is exponential in that of partial wildcards. */
  *children(): Generator<readonly [Component, NamespaceClass], void, undefined> {
    const literals = new Map<string, Position[]>([['', []]]);
    const others: Position[] = [];
    for (const position of this.positions) {
      const { part } = position;
      if (part?.kind === 'literal') literals.getOrInsert(part.text, []).push(position);
      else if (part !== undefined) others.push(position);
    }
    for (const child of childrenOf(undefined, others)) yield [child[0], new NamespaceClass(child[1])];
    for (const [text, own] of [...literals].reverse())
      for (const [component, reached] of childrenOf(text, others))
        yield [component, new NamespaceClass([...reached, ...own.map(({ next }) => next)])];
  }
}

/** `literal` is undefined for the components that no pattern names. Each partial wildcard may match those or not. */
function* childrenOf(
  literal: string | undefined,
  positions: readonly Position[],
): Generator<readonly [Component, (Position | undefined)[]], void, undefined> {
  const isOpen = literal === undefined || literal.startsWith('.');
  const open = isOpen ? [...new Set(positions.flatMap(({ part }) => (part?.kind === 'partial' ? part.text : [])))] : [];
  for (let choice = 0; choice < 2 ** open.length; choice++) {
    const chosen = open.filter((_, at) => Math.floor(choice / 2 ** at) % 2 === 1);
    const matches = (part: Part | undefined): boolean => {
      if (part?.kind !== 'partial') return part?.kind !== 'parameter' || literal !== '';
      return isOpen ? chosen.includes(part.text) : part.glob.matches(nameEndingIn(literal, part.ignoreCase));
    };
    const reached = positions
      .filter(({ part }) => matches(part))
      .map((each) => (each.part === DEEP ? each : each.next));
    yield [{ text: literal ?? chosen[0] ?? '*', isLiteral: literal !== undefined }, reached];
  }
}
