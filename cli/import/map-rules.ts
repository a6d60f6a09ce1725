/** Parses the values of --map, and finds the columns that they name. */
import { invalidArgument, shellCommand } from '../../src/base/index.ts';

export const FIELDS = [
  'namespace',
  'type',
  'data',
  'dataBase64',
  'contentType',
  'tag',
  'tags',
  'metadata',
  'occurredAt',
  'deliverAt',
  'delayMs',
  'parentId',
] as const;

export type Field = (typeof FIELDS)[number];

/** `{column}`, `{column?}` or `{column:type}`. In a namespace, the type is `component` or `path`. */
export interface Placeholder {
  readonly name: string;
  readonly isOptional: boolean;
  readonly type?: string | undefined;
}

export interface MapRule {
  readonly field: Field;
  /** The key in `data.KEY` or `metadata.KEY`. */
  readonly key?: string | undefined;
  /** The keys in `data[KEY][KEY]`, of which `key` is the first. */
  readonly path?: readonly string[] | undefined;
  /** Empty if the field is to stay unset. */
  readonly parts: readonly (string | Placeholder)[];
}

export function mapRulesOf(texts: readonly string[]): MapRule[] {
  const rules = texts.map(ruleOf);
  for (const [position, rule] of rules.entries())
    if (rules.slice(0, position).some((earlier) => conflicts(earlier, rule)))
      throw new Error(`${JSON.stringify(texts[position])} sets a field that an earlier --map has set`);
  return rules;
}

function conflicts(one: MapRule, other: MapRule): boolean {
  if (isData(one.field) && isData(other.field) && (one.key === undefined || other.key === undefined)) return true;
  if (one.path?.some((key, at) => key !== (other.path?.[at] ?? key))) return false;
  return one.field === other.field && one.key === other.key && one.field !== 'tag' && one.field !== 'tags';
}

export function isData(field: Field): boolean {
  return field === 'data' || field === 'dataBase64';
}

/** Whether the meaning of a rule's values can depend on the decimal mark or the date order. */
export function hasConvention(rule: MapRule): boolean {
  return ['occurredAt', 'deliverAt', 'delayMs'].includes(rule.field) || placeholdersOf([rule])[0]?.type === 'number';
}

const RULE = /^([^=.[]+)(?:\.([^=]+?)|((?:\[[^[\]]+\])+))?\s*=(.*)$/s;

function ruleOf(text: string): MapRule {
  const invalid = (problem: string): Error => new Error(`${JSON.stringify(text)} ${problem}`);
  const [, name = '', dotted, brackets, template] = RULE.exec(text) ?? [];
  const path = brackets?.slice(1, -1).split('][');
  const key = dotted ?? path?.[0];
  if (template === undefined) throw invalid("is not FIELD=TEMPLATE, such as 'namespace=/orders/{id}'");
  const field = FIELDS.find((each) => looseName(each) === looseName(name));
  if (field === undefined || (key !== undefined && field !== 'data' && (field !== 'metadata' || path)))
    throw invalid(`names an unknown field; use ${FIELDS.join(', ')}, data.KEY or metadata.KEY`);
  if (template.trim() === '') throw invalid('has no template; to leave the field unset, write FIELD=-');
  if (template === '-' && field !== 'namespace') return { field, key, path, parts: [] };
  if (field === 'namespace' && /^[A-Z]:[/\\]/.test(template))
    throw invalid('looks like a namespace that Git Bash has converted to a Windows path; set MSYS_NO_PATHCONV=1');
  const pieces = template.trim().split(/\{([^{}"]+)\}/);
  if (pieces.some((piece) => /[{}]/.test(piece)))
    throw invalid('has a brace that does not enclose a column name; to build JSON, use data.KEY={column}');
  const parts = pieces
    .map((piece, at) => (at % 2 === 0 ? piece : placeholderOf(piece, field)))
    .filter((part) => part !== '');
  const rule = { field, key, path, parts };
  const isConverted = placeholdersOf([rule]).some(({ type }) => type && !isNamespaceType(type));
  if (isConverted && (field !== 'data' || key === undefined || parts.length > 1))
    throw invalid('has a type, which applies only in the form data.KEY={column:type}');
  return rule;
}

function placeholderOf(text: string, field: Field): Placeholder {
  const [, name = '', optional, type] = /^(.+?)(\?)?(?::(number|boolean|json|component|path))?$/s.exec(text) ?? [];
  if (isNamespaceType(type) && field !== 'namespace') return { name: text, isOptional: false };
  return { name, isOptional: optional !== undefined, type };
}

function isNamespaceType(type: string | undefined): boolean {
  return type === 'component' || type === 'path';
}

/** Takes the `?` or `:path` of a placeholder as part of its name if `exists` finds such a column or key. */
export function resolved(placeholder: Placeholder, exists: (name: string) => boolean): Placeholder {
  const { name, isOptional, type } = placeholder;
  const written = isOptional ? `${name}?` : name;
  // If both names exist, each of the two rules selects the one that 0.4.0 read.
  if (isNamespaceType(type) && exists(`${written}:${type}`)) return { name: `${written}:${type}`, isOptional: false };
  return isOptional && !exists(name) && exists(written) ? { name: written, isOptional, type } : placeholder;
}

export function resolvedRules(rules: readonly MapRule[], columns: readonly string[]): MapRule[] {
  const exists = (name: string): boolean => findColumn(columns, name)?.keys.length === 0;
  const partOf = (part: string | Placeholder) => (typeof part === 'string' ? part : resolved(part, exists));
  return rules.map((rule) => ({ ...rule, parts: rule.parts.map(partOf) }));
}

/** The placeholder that reads a column, even if its name ends like a modifier. */
export function placeholderFor(column: string): string {
  return placeholderOf(column, 'data').name === column ? `{${column}}` : `{${column}?}`;
}

export function mapFlag(rule: string): string {
  return shellCommand`--map ${rule}`;
}

export function placeholdersOf(rules: readonly MapRule[]): Placeholder[] {
  return rules.flatMap(({ parts }) => parts.filter((part) => typeof part !== 'string'));
}

/** The columns that the input must have. */
function requiredNames(rules: readonly MapRule[]): string[] {
  const names = placeholdersOf(rules).flatMap(({ name, isOptional }) => (isOptional ? [] : name));
  return [...new Set(rules.some(({ field }) => field === 'namespace') ? names : ['namespace', ...names])];
}

/** The required columns that are not among the given ones. */
export function missingNames(rules: readonly MapRule[], columns: readonly string[]): string[] {
  const required = rules.map((rule) => ({ ...rule, parts: placeholdersOf([rule]).filter((each) => !each.isOptional) }));
  return requiredNames(resolvedRules(required, columns)).filter((name) => !findColumn(columns, name));
}

/** Makes `Created At`, `created_at` and `createdAt` equal. */
function looseName(name: string): string {
  return name
    .normalize()
    .toLowerCase()
    .replace(/[\s_-]/g, '');
}

export interface ColumnPath {
  readonly column: number;
  /** The keys that lead to a value inside a JSON column. */
  readonly keys: readonly string[];
}

/**
 * Finds a column by its name, preferring the exact spelling, or by its position, such as `#3`. Throws INVALID_ARGUMENT
 * if several fit equally well.
 */
export function findColumn(columns: readonly string[], name: string): ColumnPath | undefined {
  const [first = '', ...keys] = name.split('.');
  const loose = columns.includes(name) ? undefined : looseName(name);
  const fits = (each: string): boolean => (loose === undefined ? each === name : looseName(each) === loose);
  const column = columns.findIndex(fits);
  const last = columns.findLastIndex(fits);
  if (column !== last)
    throw invalidArgument(
      `columns ${column + 1} and ${last + 1} both match {${name}}; write {#${column + 1}} or {#${last + 1}}`,
    );
  if (column >= 0) return { column, keys: [] };
  const position = Number(/^#([1-9]\d*)$/.exec(name)?.[1]);
  if (position <= columns.length) return { column: position - 1, keys: [] };
  const parent = keys.length === 0 ? undefined : findColumn(columns, first);
  return parent && { column: parent.column, keys };
}

export function namesText(names: Iterable<string>): string {
  return [...names].map((name) => JSON.stringify(name.slice(0, 40))).join(', ');
}

/** Explains that the input lacks columns. If the namespace is among them, it suggests a mapping that works. */
export function missingColumnsText(missing: readonly string[], columns: readonly string[]): string {
  const problem = `has no column ${namesText(missing)}; it has ${namesText(columns.slice(0, 40))}`;
  if (!missing.includes('namespace')) return problem;
  const like = (pattern: RegExp): string | undefined => columns.find((column) => pattern.test(column));
  const suggested = [
    ['namespace=/', like(/stream|aggregate|entity/i) ?? like(/^[a-z][\w ]*$/i) ?? 'COLUMN'],
    ['type=', like(/^(?:event.?)?type$/i)],
    ['data=', like(/^(?:data|payload|body)$/i)],
    ['occurredAt=', like(/^(?:created|occurred).?(?:at)?$|^time/i)],
    ['tag=source:', like(/^id$/i)],
  ].flatMap(([start, column]) => (column === undefined ? [] : mapFlag(start + placeholderFor(column))));
  return `${problem}. Map the columns to event fields, as in: ${suggested.join(' ')}`;
}
