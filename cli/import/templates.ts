/** Compiles the template of a --map rule into a function of a row. */

import { invalidArgument } from '../../src/base/index.ts';
import { valueText } from '../../src/codecs/index.ts';
import { escapeParameter, excerpt } from '../../src/event/index.ts';
import type { Cell } from './csv-cells.ts';
import type { ReadOptions } from './input.ts';
import { findColumn, type MapRule, type Placeholder, resolved } from './map-rules.ts';
import { booleanOf, checkedJson, identifierOf, numberOf, textOfJson } from './values.ts';

export interface RowShape {
  readonly columns: readonly string[];
  /** Undefined for JSON lines, whose cells are the source text of JSON values. */
  readonly delimiter: string | undefined;
}

export type Getter = (cells: readonly Cell[]) => Cell;

interface Source {
  readonly isJson: boolean;
  readonly get: Getter;
}

function sourceOf({ name, isOptional, type }: Placeholder, { columns, delimiter }: RowShape): Source {
  const { column = -1, keys = [] } = findColumn(columns, name) ?? {};
  if (keys.length === 0) return { isJson: delimiter === undefined, get: (cells) => cells[column] ?? null };
  const valueIn = (json: string, key: string, at: number): string => {
    const exists = (each: string): boolean => valueText(json, each) !== undefined;
    const found = at < keys.length - 1 ? key : resolved({ name: key, isOptional, type }, exists).name;
    return valueText(json, found) ?? 'null';
  };
  const get: Getter = (cells) => {
    const text = delimiter === undefined ? textOfJson(cells[column]) : cells[column];
    return text ? keys.reduce(valueIn, checkedJson(text)) : null;
  };
  return { isJson: true, get };
}

/** The cell's text, unchanged. */
export function cellGetter(placeholder: Placeholder, shape: RowShape): Getter {
  const { isJson, get } = sourceOf(placeholder, shape);
  return isJson ? (cells) => textOfJson(get(cells)) : get;
}

/** The template's text, or null if one of its columns is empty. Only data and metadata keep a cell's outer spaces. */
export function textGetter({ field, key, parts }: MapRule, shape: RowShape): Getter {
  const isContent = field === 'data' || key !== undefined;
  const getters = parts.map((part): Getter => {
    if (typeof part === 'string') return () => part;
    if (!isContent) return identifierGetter(part, shape);
    const get = cellGetter(part, shape);
    // An empty middle name must not drop the whole of "{first} {middle} {last}".
    return parts.length === 1 ? get : (cells) => get(cells) ?? '';
  });
  return joined(getters);
}

function identifierGetter(placeholder: Placeholder, shape: RowShape): Getter {
  const get = cellGetter(placeholder, shape);
  if (shape.delimiter === undefined) return (cells) => get(cells) || null;
  return (cells) => identifierOf(get(cells)?.trim() ?? '') || null;
}

/** Escapes each `{column:component}` as the typed client does, and refuses a plain `{column}` that needs it. */
export function namespaceGetter({ parts }: MapRule, shape: RowShape): Getter {
  const getters = parts.map((part, at): Getter => {
    if (typeof part === 'string') return () => part;
    const { name, type = parts.length === 1 ? 'path' : undefined } = part;
    const get = identifierGetter(part, shape);
    if (type === 'path') return get;
    const before = parts[at - 1];
    const followsSlash = typeof before === 'string' && before.endsWith('/');
    return (cells) => {
      const value = get(cells);
      if (value === null) return null;
      // A dot is escaped only at the start of a component.
      const escaped = followsSlash || at === 0 ? escapeParameter(value) : escapeParameter(`_${value}`).slice(1);
      if (type === 'component') return escaped;
      // In "/t/acme{namespace}", the value supplies the separator, so it is a path.
      if (escaped !== value && (followsSlash || !value.startsWith('/')))
        throw invalidArgument(unescapedText(name, value, escaped));
      return value;
    };
  });
  return joined(getters);
}

function unescapedText(name: string, value: string, escaped: string): string {
  return (
    `a typed client looks for the id ${excerpt(value)} under ${excerpt(escaped)}; ` +
    `write {${name}:component} to escape such values, or {${name}:path} to keep them`
  );
}

function joined(getters: readonly Getter[]): Getter {
  return (cells) => {
    let text = '';
    for (const get of getters) {
      const part = get(cells);
      if (part === null) return null;
      text += part;
    }
    return text;
  };
}

/** The JSON text of a template that is exactly one JSON value. */
export function jsonValueGetter({ parts: [part, ...more] }: MapRule, shape: RowShape): Getter | undefined {
  const source = typeof part === 'object' && more.length === 0 ? sourceOf(part, shape) : undefined;
  return source?.isJson ? source.get : undefined;
}

/** The JSON text for `data.KEY`. */
export function memberGetter(rule: MapRule, shape: RowShape, options: ReadOptions): Getter {
  const { type } = typeof rule.parts[0] === 'object' ? rule.parts[0] : {};
  if (type === 'number') return numberGetter(rule, shape, options);
  const getText = textGetter(rule, shape);
  if (type === undefined) return jsonValueGetter(rule, shape) ?? ((cells) => JSON.stringify(getText(cells)));
  return (cells) => {
    const text = getText(cells)?.trim();
    if (!text) return null;
    return type === 'json' ? checkedJson(text) : booleanOf(text);
  };
}

/** The template's value as a JSON number. One that the input has as a JSON number is never ambiguous. */
export function numberGetter(rule: MapRule, shape: RowShape, options: ReadOptions): Getter {
  const getText = textGetter(rule, shape);
  const getJson = jsonValueGetter(rule, shape);
  return (cells) => {
    const text = getText(cells)?.trim();
    if (!text) return null;
    const isJsonNumber = getJson?.(cells) === text && /^-?\d/.test(text);
    return isJsonNumber ? text : numberOf(text, shape.delimiter, options);
  };
}
