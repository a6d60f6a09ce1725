/**
 * Names the terms of a query in error messages, as the fields of a request: `conditions[0].anyOf[1].tags[2]`. A caller
 * whose input has another shape passes a subclass.
 */
export class TermNames {
  /** The name of the query or item itself. Empty if its terms are top-level fields. */
  readonly field: string;

  constructor(field: string) {
    this.field = field;
  }

  list(key: string): string {
    return this.field === '' ? key : `${this.field}.${key}`;
  }

  entry(key: string, at: number): string {
    return `${this.list(key)}[${at}]`;
  }

  /** The names inside an item of `anyOf`, or of a list of conditions. */
  item(at: number): TermNames {
    return new TermNames(this.entry('anyOf', at));
  }
}

export const TOP_LEVEL_NAMES = new TermNames('');
