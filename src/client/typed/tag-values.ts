import { invalidArgument } from '../../base/index.js';
import { checkOptions } from '../arguments.js';
import { textOfValue } from './namespace-template.js';

type TagValue = string | number;

/** Tags by name: `{ customer: 7, sku: ['a', 'b'] }` stands for `customer:7`, `sku:a` and `sku:b`. */
export interface TagValues {
  readonly [name: string]: TagValue | readonly TagValue[] | undefined;
}

/** Skips the names whose value is undefined. */
export function tagsOf(values: TagValues, field: string): string[] {
  checkOptions(values, {}, field);
  return Object.entries(values).flatMap(([name, value]) => {
    const list: readonly unknown[] = value === undefined ? [] : Array.isArray(value) ? value : [value];
    return list.map((each) => tagOf(name, textOfValue(each, `${field}.${name}`)));
  });
}

export function tagOf(name: string, value: string): string {
  if (!/^[^:]+$/.test(name)) throw invalidArgument(`tags: the name ${JSON.stringify(name)} is empty or has a colon`);
  return `${name}:${value}`;
}
