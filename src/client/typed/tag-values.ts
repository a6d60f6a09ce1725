import { invalidArgument } from '../../base/index.ts';
import { tagProblem } from '../../event/index.ts';
import { checkOptions } from '../options/arguments.ts';
import type { TagValues } from '../options/tag-types.ts';
import { textOfValue } from './namespace-template.ts';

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
