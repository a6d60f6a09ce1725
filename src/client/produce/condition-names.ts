import { type ConditionTerms, TermNames } from '../../event/index.ts';

/** An option that is a single string, and so stands for every term made from it. */
class StringNames extends TermNames {
  override list(): string {
    return this.field;
  }

  override entry(): string {
    return this.field;
  }
}

/** A query item, whose keys may be singular and whose values may be single strings: `expectNone[1].glob`. */
class ItemNames extends TermNames {
  private readonly given: object;

  constructor(field: string, given: object) {
    super(field);
    this.given = given;
  }

  override list(key: string): string {
    return super.list(this.givenKey(key));
  }

  override entry(key: string, at: number): string {
    return Array.isArray(Reflect.get(this.given, this.givenKey(key))) ? super.entry(key, at) : this.list(key);
  }

  private givenKey(plural: string): string {
    return plural in this.given ? plural : plural.slice(0, -1);
  }
}

/** `expectNone`, which is a glob, a query item or an array of them. */
class ExpectNoneNames extends TermNames {
  private readonly given: unknown;
  /** The position in the array at which this condition starts. */
  private readonly offset: number;

  constructor(given: unknown, offset: number) {
    super('expectNone');
    this.offset = offset;
    this.given = given;
  }

  override list(): string {
    return this.field;
  }

  override entry(key: string, at: number): string {
    return Array.isArray(this.given) ? super.entry(key, this.offset + at) : this.field;
  }

  override item(at: number): TermNames {
    const item: unknown = Array.isArray(this.given) ? this.given[this.offset + at] : this.given;
    const field = this.entry('anyOf', at);
    return typeof item === 'object' && item !== null ? new ItemNames(field, item) : new StringNames(field);
  }
}

const EXPECT_LAST = new StringNames('expectLast.namespace');

/** Names an append's conditions after the options that they came from. Those from `expectNone` must come first. */
export class ConditionNames extends TermNames {
  private readonly expectNone: unknown;
  private readonly queries: readonly ConditionTerms[];

  constructor(expectNone: unknown, queries: readonly ConditionTerms[]) {
    // Only `expectLast` can make the list too long.
    super('expectLast');
    this.expectNone = expectNone;
    this.queries = queries;
  }

  override item(at: number): TermNames {
    const [first] = this.queries;
    if (first === undefined || at >= this.queries.length) return EXPECT_LAST;
    return new ExpectNoneNames(this.expectNone, at * (first.anyOf ?? first.globs).length);
  }
}
