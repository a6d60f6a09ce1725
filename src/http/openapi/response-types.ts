/** Ensures that a response has the fields of its schema, and no others. */
import type { RequiredOf, Schema, ValueOf } from './schema.ts';

/**
 * The values that serialize to a schema. An optional field may be undefined, because JSON omits it. Use this only as a
 * constraint: like any object type, it also accepts a variable or a spread with further fields.
 */
export type ShapeOf<S> = S extends { readonly anyOf: readonly (infer Variant)[] }
  ? ShapeOf<Variant>
  : S extends { readonly items: infer Item }
    ? readonly ShapeOf<Item>[]
    : S extends { readonly properties: infer Fields }
      ? object & { readonly [Key in keyof Fields & RequiredOf<S>]: ShapeOf<Fields[Key]> } & {
          readonly [Key in Exclude<keyof Fields, RequiredOf<S>>]?: ShapeOf<Fields[Key]> | undefined;
        }
      : ValueOf<S>;

/** The paths of the fields that the schema lacks, such as `.jobs[].nextTryMs`. */
type Undeclared<S, Value, Path extends string = ''> = Value extends object
  ? S extends { readonly anyOf: readonly (infer Variant)[] }
    ? Undeclared<Matching<Variant, Value>, Value, Path>
    : S extends { readonly items: infer Item }
      ? Undeclared<Item, Value[number & keyof Value], `${Path}[]`>
      : S extends { readonly properties: infer Fields }
        ? UndeclaredAt<keyof Value, Fields, Value, Path>
        : S extends { readonly additionalProperties: infer Each }
          ? Undeclared<Each, Value[keyof Value], `${Path}.*`>
          : never
  : never;

type Matching<Variant, Value> = Variant extends unknown ? (Value extends ShapeOf<Variant> ? Variant : never) : never;

type UndeclaredAt<Key extends keyof Value, Fields, Value, Path extends string> = Key extends keyof Fields
  ? Undeclared<Fields[Key], Value[Key], `${Path}.${Key & string}`>
  : Value[Key] extends undefined
    ? never
    : `${Path}.${Key & (string | number)}`;

/** No value has this type, so the compiler prints it in an error. */
interface UndeclaredField<Path> {
  readonly declareInResponseSchema: Path;
}

/** Intersect a type with this one to reject it if `Value` has an undeclared field at any depth. */
export type OnlyDeclared<S, Value> = [Undeclared<S, Value>] extends [never]
  ? unknown
  : UndeclaredField<Undeclared<S, Value>>;

/** A class, because a spread drops protected members, so a copy with more fields must be checked again. */
declare class Checked<S> {
  protected readonly checkedAgainst: S;
}

/** The return type of a mapping. Only the functions below create one, so the annotation cannot hide a field. */
export type Json<S> = ShapeOf<S> & Checked<S>;

/** Returns the value unchanged. The call compiles only if the value matches the schema exactly. */
export function jsonOf<S extends Schema, const Value extends ShapeOf<S>>(
  _schema: S,
  value: Value & NoInfer<OnlyDeclared<S, Value>>,
): Json<S> {
  return value as unknown as Json<S>;
}

/** Copies the fields that the schema declares, at any depth, from an object that may have others. */
export function declaredFields<S extends Schema>(schema: S, value: NoInfer<ShapeOf<S>>): Json<S> {
  return copyDeclared(schema, value) as Json<S>;
}

function copyDeclared({ items, properties }: Schema, value: unknown): unknown {
  if (items !== undefined && Array.isArray(value)) return value.map((item) => copyDeclared(items, item));
  if (properties === undefined || typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(properties).map(([name, field]) => [name, copyDeclared(field, Reflect.get(value, name))]),
  );
}
