import { invalidArgument } from '../../base/index.js';
import { tagProblem } from '../../event/index.js';
import { checkOptions } from '../options/arguments.js';
import { textOfValue } from './namespace-template.js';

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

/** Skips the names whose value is undefined. */
export function tagsOf(values: TagValues, field: string): string[] {
  checkOptions(values, {}, field);
  const tags: string[] = [];
  for (const name of Object.keys(values)) {
    const value = values[name];
    if (Array.isArray(value)) value.forEach((each) => void tags.push(checkedTagOf(name, each, `${field}.${name}`)));
    else if (value !== undefined) tags.push(checkedTagOf(name, value, `${field}.${name}`));
  }
  return tags;
}

/** Throws an error that names `field` if the value does not give a valid tag. */
export function checkedTagOf(name: string, value: unknown, field: string): string {
  const tag = tagOf(name, textOfValue(value, field));
  const problem = tagProblem(tag);
  if (problem !== undefined) throw invalidArgument(`${field}: the tag ${problem}`);
  return tag;
}

export function tagOf(name: string, value: string): string {
  if (!/^[^:]+$/.test(name)) throw invalidArgument(`tags: the name ${JSON.stringify(name)} is empty or has a colon`);
  return `${name}:${value}`;
}
