import { invalidArgument, parseBoolean } from '../../base/index.ts';
import { checkPatterns, excerpt } from '../../event/index.ts';
import type { Parameters, QueryOf, Schema } from './schema.ts';
import { checkValue } from './validation.ts';

/** Throws INVALID_ARGUMENT, naming the parameter, if one is unknown or invalid. */
export function parseQuery<P extends Parameters>(parameters: P, query: URLSearchParams): QueryOf<P> {
  const values: Record<string, unknown> = {};
  for (const name of new Set(query.keys())) {
    const schema = Object.hasOwn(parameters, name) ? parameters[name] : undefined;
    if (schema === undefined) {
      const names = Object.keys(parameters).join(', ') || 'none';
      throw invalidArgument(`${excerpt(name)}: unknown parameter; valid parameters: ${names}`);
    }
    const texts = query.getAll(name);
    if (schema.type !== 'array' && texts.length > 1) throw invalidArgument(`${name}: appears ${texts.length} times`);
    const value = schema.type === 'array' ? texts : converted(schema, texts[0] ?? '');
    values[name] = checkValue(schema, value, name);
  }
  checkPatterns(values);
  return values as QueryOf<P>;
}

/** A value that cannot be converted stays a string, which `checkValue` then rejects. */
function converted({ type }: Schema, text: string): unknown {
  if (type === 'integer' && /^-?\d{1,16}$/.test(text)) return Number(text);
  if (type === 'boolean') return parseBoolean(text) ?? text;
  return text;
}
