export type TypeName = 'string' | 'integer' | 'boolean' | 'array' | 'object' | 'null';

/** The subset of JSON Schema that requests need. One object both validates requests and documents them in OpenAPI. */
export interface Schema {
  readonly type?: TypeName | readonly TypeName[];
  readonly description?: string;
  /** Prefills requests in the API reference. Without examples, only the required keys are filled in. */
  readonly examples?: readonly unknown[];
  /** For documentation only. `checkValue` ignores it. */
  readonly anyOf?: readonly Schema[];
  readonly enum?: readonly string[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  /** The schema of all other keys. If absent, other keys are rejected. */
  readonly additionalProperties?: Schema;
  /** Validates and converts a value in place of the other keywords, which then only document it. */
  readonly parse?: (value: unknown, field: string) => unknown;
  /** Checks how the keys of an object combine, after each has been validated. */
  readonly checkTogether?: (value: Readonly<Record<string, unknown>>, field: string) => void;
}

interface TypeOf {
  readonly string: string;
  readonly integer: number;
  readonly boolean: boolean;
  readonly null: null;
}

/** The TypeScript type of a value that has passed `checkValue`. */
export type ValueOf<S> = S extends { readonly enum: readonly (infer Each)[] }
  ? Each
  : S extends { readonly type: 'array'; readonly items: infer Item }
    ? readonly ValueOf<Item>[]
    : S extends { readonly type: 'object'; readonly properties: infer Properties }
      ? ValuesOf<Pick<Properties, RequiredOf<S> & keyof Properties>> &
          Partial<ValuesOf<Omit<Properties, RequiredOf<S>>>>
      : S extends { readonly type: 'object'; readonly additionalProperties: infer Each }
        ? Readonly<Record<string, ValueOf<Each>>>
        : S extends { readonly type: readonly (infer Name)[] }
          ? TypeOf[Name & keyof TypeOf] | ValueOf<Narrowed<S, Name & ('object' | 'array')>>
          : S extends { readonly type: infer Name }
            ? TypeOf[Name & keyof TypeOf]
            : unknown;

type Narrowed<S, Name> = Name extends unknown ? Omit<S, 'type'> & { readonly type: Name } : never;

type ValuesOf<Schemas> = { readonly [Key in keyof Schemas]: ValueOf<Schemas[Key]> };

export type RequiredOf<S> = S extends { readonly required: readonly (infer Name extends string)[] } ? Name : never;

/** Query parameter schemas. Each parameter is a string, an integer, a boolean, or an array if it can be repeated. */
export type Parameters = Readonly<Record<string, Schema>>;

export type QueryOf<P> = Partial<ValuesOf<P>>;
