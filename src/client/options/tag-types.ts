type TagValue = string | number;

/** Tags by name: `{ customer: 7, sku: ['a', 'b'] }` stands for `customer:7`, `sku:a` and `sku:b`. */
export interface TagValues {
  readonly [name: string]: TagValue | readonly TagValue[] | undefined;
}

declare const derivedNames: unique symbol;

/**
 * Records, in the type of some definitions, the names of the tags that they derive. It exists only at compile time. An
 * interface would not be assignable to the index signature of `EventSchemas`.
 */
export type DerivedTags<Name extends string> = { readonly [derivedNames]: { readonly [Key in Name]: true } };

/** The tag names that definitions derive. Any name is allowed if they derive none, or if their names are computed. */
export type TagNameOf<Schemas, IsStrict extends boolean> = [IsStrict] extends [true]
  ? Schemas extends { readonly [derivedNames]: infer Names }
    ? [keyof Names] extends [never]
      ? string
      : keyof Names & string
    : string
  : string;

/** Like {@link TagValues}, with only these names. */
export type NamedTagValues<Name extends string> = { readonly [Key in Name]?: TagValues[string] };
