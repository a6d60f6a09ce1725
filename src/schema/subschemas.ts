import { isRecord, LIMITS } from '../base/index.ts';
import { ASSERTIONS, type Dialect, LISTED, meaningOf, NAMED, SINGLE } from './dialects.ts';
import { type Located, References } from './references.ts';
import { SchemaError } from './schema-error.ts';

/** A schema of any dialect, normalized to 2020-12, with references resolved and annotations dropped. */
export interface Subschema {
  readonly place: string;
  readonly dialect: Dialect;
  /** The result for every value, if the schema is `true`, `{}` or `false`. */
  readonly verdict: boolean | undefined;
  readonly assertions: Record<string, unknown>;
  readonly applied: Applied[];
}

/** A subschema under a keyword such as `properties`, `allOf` or `$ref`. */
export interface Applied {
  readonly keyword: string;
  /** Its property name, pattern or index; empty if the keyword takes one subschema. */
  readonly name: string;
  readonly schema: Subschema;
}

/** Keywords that apply a subschema to the same value instead of a part of it. */
const IN_PLACE = /^(?:\$ref|...Of|not|if|then|else|dependencies)$/;

export function appliedBy({ applied }: Subschema, keyword: string): Applied[] {
  return applied.filter((each) => each.keyword === keyword);
}

/** The subschemas that the root of a document uses. */
export class Subschemas {
  readonly root: Subschema;
  readonly all: Subschema[] = [];
  private readonly references: References;
  private readonly known = new Map<unknown, Subschema>();
  private readonly expandedSizes = new Map<Subschema, number | 'open'>();
  private size = 0;

  /** Throws {@link SchemaError} if the document is malformed, unsupported or too large. */
  constructor(document: unknown) {
    this.references = new References(document);
    this.root = this.read(this.references.root);
    for (const schema of this.all) this.expand(schema);
  }

  private read(located: Located): Subschema {
    const { value, place, dialect } = located;
    this.count();
    const known = this.known.get(value);
    if (known !== undefined) return known;
    if (typeof value !== 'boolean' && !isRecord(value)) {
      const advice = Array.isArray(value) && place.endsWith('/items') ? '; in 2020-12, a tuple uses "prefixItems"' : '';
      throw new SchemaError(place, `a schema must be an object, true or false${advice}`);
    }
    const verdict = isRecord(value) ? Object.keys(value).length === 0 || undefined : value;
    const schema: Subschema = { place, dialect, verdict, assertions: {}, applied: [] };
    this.known.set(value, schema);
    this.all.push(schema);
    if (!isRecord(value)) return schema;
    for (const written of Object.keys(value)) {
      const keyword = meaningOf(written, value, dialect);
      if (keyword !== undefined) this.readKeyword(schema, keyword, this.references.child(located, written));
    }
    return schema;
  }

  private readKeyword({ assertions, applied }: Subschema, keyword: string, content: Located): void {
    rejectUnsupported(keyword, content);
    const apply = (name: string, target: Located): number => applied.push({ keyword, name, schema: this.read(target) });
    if (ASSERTIONS.has(keyword)) {
      this.count();
      assertions[keyword] = content.value;
    } else if (keyword === '$ref') apply('', this.references.resolve(content));
    else if (SINGLE.has(keyword)) apply('', content);
    for (const name of namesIn(keyword, content)) {
      const child = this.references.child(content, name);
      const isNameList = keyword === 'dependencies' && Array.isArray(child.value);
      apply(name, isNameList ? { ...child, value: { required: child.value } } : child);
    }
  }

  private count(): void {
    if (++this.size > LIMITS.schemaKeywords)
      throw new SchemaError('', `it has more than ${LIMITS.schemaKeywords} subschemas and constraints`);
  }

  /** Counts the subschemas that may apply to one value. Rejects cycles, which would never terminate. */
  private expand(schema: Subschema): number {
    const known = this.expandedSizes.get(schema);
    if (known === 'open')
      throw new SchemaError(schema.place, 'it refers to itself without descending into a property or an item');
    if (known !== undefined) return known;
    this.expandedSizes.set(schema, 'open');
    let size = 1;
    for (const each of schema.applied) if (IN_PLACE.test(each.keyword)) size += this.expand(each.schema);
    if (size > LIMITS.schemaKeywords)
      throw new SchemaError(schema.place, `it applies more than ${LIMITS.schemaKeywords} subschemas to one value`);
    this.expandedSizes.set(schema, size);
    return size;
  }
}

function namesIn(keyword: string, { value, place }: Located): string[] {
  if (LISTED.has(keyword)) {
    // Generators write an empty tuple as an empty list.
    if (Array.isArray(value) && (value.length > 0 || keyword === 'prefixItems')) return Object.keys(value);
    throw new SchemaError(place, 'must be an array of at least one schema');
  }
  if (!NAMED.has(keyword)) return [];
  if (isRecord(value)) return Object.keys(value);
  throw new SchemaError(place, 'must be object');
}

function rejectUnsupported(keyword: string, { value, place }: Located): void {
  if (keyword === '$async' && value === true) throw new SchemaError(place, 'not a standard keyword');
  // Ignoring this keyword of OpenAPI 3.0 would reject values that its author meant to allow.
  if (keyword === 'nullable' && value === true)
    throw new SchemaError(place, 'not a standard keyword; add "null" to the types instead');
  if (keyword === '$dynamicRef' || keyword === '$recursiveRef')
    throw new SchemaError(place, 'dynamic references are not supported: use "$ref"');
}
