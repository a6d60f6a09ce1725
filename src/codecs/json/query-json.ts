import { invalidArgument } from '../../base/index.ts';
import { excerpt, type QueryItem, queryItemsFrom } from '../../event/index.ts';
import { repeatedKey } from './json-keys.ts';
import { jsonSyntaxProblem } from './syntax-problem.ts';

/** Parses a query that was sent as text. Throws INVALID_ARGUMENT, which names `field`. */
export function queryItemsFromJson(text: string, field: string): QueryItem[] {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw invalidArgument(`${field}: expected JSON such as [{"tags":["a"]}]: ${jsonSyntaxProblem(text, cause)}`, {
      cause,
    });
  }
  const repeated = repeatedKey(text);
  if (repeated !== undefined) throw invalidArgument(`${field}: duplicate key ${excerpt(repeated)}`);
  return queryItemsFrom(value, field);
}
