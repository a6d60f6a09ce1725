import { FlotillaError, invalidArgument, messageOf } from '../../src/base/index.ts';
import { isJsonType } from '../../src/codecs/index.ts';
import {
  type EventId,
  givenOccurrenceOf,
  isSystemNamespace,
  type NewEvent,
  namespaceProblem,
  parseEventId,
  tagProblem,
} from '../../src/event/index.ts';
import type { Cell } from './csv-cells.ts';
import { objectWriter } from './data-object.ts';
import type { Entry, ReadOptions } from './input.ts';
import {
  FIELDS,
  type Field,
  findColumn,
  hasConvention,
  isData,
  type MapRule,
  mapFlag,
  namesText,
  placeholdersOf,
  resolvedRules,
} from './map-rules.ts';
import type { Omissions } from './omissions.ts';
import {
  cellGetter,
  type Getter,
  jsonValueGetter,
  memberGetter,
  namespaceGetter,
  numberGetter,
  type RowShape,
  textGetter,
} from './templates.ts';
import { timeOf } from './times.ts';
import { BadValue, bytesOfBase64, checkedJson, entriesOf, isJson, listOf } from './values.ts';

type Draft = { -readonly [Key in keyof NewEvent as Exclude<Key, 'tags' | 'metadata'>]: NewEvent[Key] } & {
  tags: string[] | undefined;
  metadata: Map<string, string> | undefined;
};

type Setter = (event: Draft, text: string, cells: readonly Cell[]) => void;

interface Step {
  readonly rule: MapRule;
  readonly get: Getter;
  /** Undefined for `data.KEY`. */
  readonly set: Setter | undefined;
}

const JSON_TYPE = 'application/json';
const NO_DATA = new Uint8Array(0);

const BYTEA = /^\\x[0-9a-f]*$/;
const BYTEA_ADVICE =
  "looks like PostgreSQL's bytea; select convert_from(COLUMN, 'UTF8') instead, or encode(COLUMN, 'base64') " +
  'and map it to dataBase64. To store this text, add --map contentType=text/plain';

function emptyDraft(): Draft {
  return {
    namespace: '',
    data: NO_DATA,
    type: undefined,
    contentType: undefined,
    tags: undefined,
    metadata: undefined,
    occurredAt: undefined,
  };
}

export function emptyTimeText(place: string, column: string): string {
  const flag = mapFlag(`occurredAt={${column}?}`);
  return `${place}: has an empty time; fill it in, or add ${flag} to give such rows the time of the import`;
}

/** Converts rows with the same columns to events. */
export class RowMapping {
  /** The positions of the columns that reach the event. */
  readonly used: ReadonlySet<number>;
  private readonly shape: RowShape;
  private readonly options: ReadOptions;
  private readonly omissions: Omissions;
  private readonly steps: readonly Step[];
  private readonly conventionSteps: readonly Step[];
  private readonly writeData: (members: readonly Cell[]) => string;
  /** Set if the rows have a `namespace`, and so are in the form of an export. */
  private readonly getId: Getter | undefined;
  /** Reported only once a row has an id that is not an event id. */
  private unmappedId: string | undefined;

  constructor(shape: RowShape, options: ReadOptions, omissions: Omissions) {
    this.shape = shape;
    this.options = { ...options, rules: resolvedRules(options.rules, shape.columns) };
    this.omissions = omissions;
    const { columns } = shape;
    const isExport = findColumn(columns, 'namespace') !== undefined;
    this.getId = isExport ? cellGetter({ name: 'id', isOptional: true }, shape) : undefined;
    const rules = [...defaultRules(columns, options.rules, isExport), ...this.options.rules];
    for (const text of ambiguitiesOf(this.options.rules, columns)) omissions.warnOnce(text, text);
    // The content type decides how the data is checked, and a single key overrides the whole metadata.
    const rank = ({ field, key }: MapRule): number => (field === 'contentType' ? 0 : 1 + Number(key !== undefined));
    this.steps = rules
      .filter(({ parts }) => parts.length > 0)
      .sort((one, other) => rank(one) - rank(other))
      .map((rule) => this.watched(this.stepOf(rule)));
    this.conventionSteps = this.steps.filter(({ rule }) => hasConvention(rule));
    const members = this.steps.filter(({ set }) => set === undefined);
    this.writeData = objectWriter(members.map(({ rule: { key = '', path = [key] } }) => path));
    const paths = placeholdersOf(rules).flatMap(({ name }) => findColumn(columns, name) ?? []);
    this.used = new Set(paths.map(({ column }) => column));
    const dropped = columns.filter((_, at) => !paths.some(({ column, keys }) => column === at && keys.length === 0));
    this.unmappedId = isExport ? dropped.find((name) => name === 'id') : undefined;
    const isLogTime = (name: string): boolean => isExport && name === 'timestamp' && columns.includes('occurredAt');
    omissions.dropColumns(dropped.filter((name) => name !== this.unmappedId && !isLogTime(name)));
  }

  /** Throws INVALID_ARGUMENT, which names the column and the line on which the row starts. */
  entryOf(cells: readonly Cell[], line: number, firstLine = line): Entry {
    const event = emptyDraft();
    const members: Cell[] = [];
    let emptyRule: MapRule | undefined;
    for (const { rule, get, set } of this.steps) {
      try {
        const text = get(cells);
        if (set === undefined) members.push(text);
        else if (text !== null) set(event, text, cells);
        else if (rule.field === 'namespace') throw invalidArgument('is empty, but the namespace needs it');
        else if (rule.field === 'occurredAt') emptyRule = rule;
      } catch (cause) {
        if (!(cause instanceof BadValue || cause instanceof FlotillaError)) throw cause;
        throw invalidArgument(`line ${firstLine}, ${this.placeOf(rule, cells)}: ${messageOf(cause)}`, { cause });
      }
    }
    if (event.namespace === '') throw invalidArgument(`line ${firstLine}.namespace: is missing`);
    if (members.length > 0) {
      event.data = Buffer.from(this.writeData(members));
      event.contentType ??= JSON_TYPE;
    }
    const entry = { line, id: this.idOf(cells, line), event };
    if (emptyRule === undefined || givenOccurrenceOf(event) !== undefined) return entry;
    return { ...entry, emptyTime: this.emptyTimeOf(emptyRule, cells, firstLine) };
  }

  /** Reads only the numbers and times of a row, for what they reveal about the conventions. It may be invalid. */
  skim(cells: readonly Cell[]): void {
    for (const { get, set } of this.conventionSteps) {
      try {
        const text = get(cells);
        if (text !== null) set?.(emptyDraft(), text, cells);
      } catch (error) {
        if (!(error instanceof BadValue || error instanceof FlotillaError)) throw error;
      }
    }
  }

  /** Returns the error for a row without a time, unless its rule allows that. */
  private emptyTimeOf(rule: MapRule, cells: readonly Cell[], line: number): string | undefined {
    const { name = '', isOptional = false } = placeholdersOf([rule])[0] ?? {};
    const cell = cells[findColumn(this.shape.columns, name)?.column ?? -1];
    // A serialized draft has a `timestamp` of null, which only marks its version.
    const isDraft = name === 'timestamp' && this.shape.delimiter === undefined && cell === null;
    const isAllowed = this.options.rules.includes(rule) ? isOptional : isDraft;
    if (!isAllowed) return emptyTimeText(`line ${line}, ${this.placeOf(rule, cells)}`, name);
    this.omissions.count('emptyTimes');
    return undefined;
  }

  private idOf(cells: readonly Cell[], line: number): EventId | undefined {
    const id = this.getId?.(cells);
    if (!id) return undefined;
    if (/^(?:0000\d{21}|[1-9]\d{0,14}\.[1-9]\d{0,3})$/.test(id)) return parseEventId(id, `line ${line}.id`);
    if (this.unmappedId !== undefined) this.omissions.dropColumns([this.unmappedId]);
    this.unmappedId = undefined;
    return undefined;
  }

  private placeOf(rule: MapRule, cells: readonly Cell[]): string {
    const names = placeholdersOf([rule]).map(({ name }) => name);
    const columnOf = (name: string): number => findColumn(this.shape.columns, name)?.column ?? -1;
    const empty = names.find((name) => /^(?:\s*|null|"")$/.test(cells[columnOf(name)] ?? ''));
    const name = empty ?? names[0];
    if (name === undefined) return `--map ${rule.field}`;
    if (empty === undefined && names.length > 1) return `columns ${namesText(names)}`;
    return this.shape.delimiter === undefined ? `key "${name}"` : `column ${columnOf(name) + 1} (${name})`;
  }

  /** A header cannot reveal a misspelled key inside a JSON column, but the absence of any value does. */
  private watched(step: Step): Step {
    const { columns } = this.shape;
    const nested = placeholdersOf([step.rule]).find(
      (each) => !each.isOptional && findColumn(columns, each.name)?.keys.length,
    );
    if (nested === undefined) return step;
    const get: Getter = (cells) => {
      const text = step.get(cells);
      this.omissions.notePath(nested.name, text !== null && text !== 'null');
      return text;
    };
    return { rule: step.rule, get, set: step.set };
  }

  private stepOf(rule: MapRule): Step {
    const { shape, options } = this;
    if (rule.field === 'data' && rule.key !== undefined)
      return { rule, get: memberGetter(rule, shape, options), set: undefined };
    const set = rule.field === 'data' ? this.dataSetter(rule) : setterOf(rule.field, rule.key, options);
    if (rule.field === 'delayMs') return { rule, get: numberGetter(rule, shape, options), set };
    const get = rule.field === 'namespace' ? namespaceGetter(rule, shape) : textGetter(rule, shape);
    const isTimestamp = !options.rules.includes(rule) && placeholdersOf([rule])[0]?.name === 'timestamp';
    if (!isTimestamp) return { rule, get, set };
    // An exported CloudEvent has its own time in its metadata.
    return { rule, get, set: (event, text, cells) => givenOccurrenceOf(event) ?? set(event, text, cells) };
  }

  private dataSetter(rule: MapRule): Setter {
    const getJson = jsonValueGetter(rule, this.shape);
    // A line of an export states its content type, or has none.
    const isVerbatim = this.getId !== undefined && this.shape.delimiter === undefined;
    return (event, text, cells) => {
      event.data = Buffer.from(text);
      if (getJson !== undefined && /\p{Surrogate}/u.test(text)) throw new BadValue(text, 'is not Unicode text');
      if (getJson?.(cells) === text) event.contentType ??= JSON_TYPE;
      else if (isVerbatim || text === '') return;
      else if (BYTEA.test(text) && !event.contentType?.startsWith('text/')) throw new BadValue(text, BYTEA_ADVICE);
      else if (event.contentType === undefined) event.contentType = contentTypeOf(text);
      else if (isJsonType(event.contentType)) checkedJson(text);
    };
  }
}

/** Describes the rules that have a second plausible meaning. */
function* ambiguitiesOf(rules: readonly MapRule[], columns: readonly string[]): Generator<string> {
  for (const { field, key, path } of rules)
    if (field === 'data' && path === undefined && key?.includes('.'))
      yield `data.${key} sets the single key "${key}"; write data[${key.replaceAll('.', '][')}] for a nested object, ` +
        `or data[${key}] to keep that key`;
  for (const { name, isOptional } of placeholdersOf(rules))
    if (isOptional && columns.includes(`${name}?`))
      yield `{${name}?} reads the column "${name}"; write {${name}??} for the column "${name}?", or else {${name}}`;
}

function contentTypeOf(text: string): string | undefined {
  if (!/^\s*[[{]/.test(text)) return undefined;
  if (isJson(text)) return JSON_TYPE;
  if (!/^\s*(?:\{|\[\s*["[{])/.test(text)) return undefined;
  throw new BadValue(text, 'is not valid JSON; correct it, or store the column with --map contentType=text/plain');
}

function setterOf(field: Exclude<Field, 'data'>, key: string | undefined, options: ReadOptions): Setter {
  switch (field) {
    case 'namespace':
      return (event, text) => {
        const problem = isSystemNamespace(text) ? undefined : namespaceProblem(text);
        if (problem !== undefined) throw invalidArgument(`the namespace ${problem}`);
        event.namespace = text;
      };
    case 'type':
    case 'contentType':
      return (event, text) => (event[field] = text);
    case 'occurredAt':
    case 'deliverAt':
      return (event, text) => (event[field] = timeOf(text.trim(), options));
    case 'delayMs':
      return (event, text) => (event.delayMs = Number(text));
    case 'parentId':
      return (event, text) => (event.parentId = parseEventId(text, field));
    case 'dataBase64':
      return (event, text) => {
        if (event.data.length > 0) throw invalidArgument('specify either data or dataBase64, not both');
        event.data = bytesOfBase64(text);
      };
    case 'tag':
      return addTag;
    case 'tags':
      return (event, text) => {
        for (const tag of listOf(text)) addTag(event, tag);
      };
    case 'metadata':
      if (key === undefined) return (event, text) => (event.metadata = new Map(entriesOf(text)));
      return (event, text) => (event.metadata = (event.metadata ?? new Map()).set(key, text));
  }
}

function addTag(event: Draft, tag: string): void {
  const problem = tagProblem(tag);
  if (problem !== undefined) throw invalidArgument(`the tag ${problem}`);
  if (event.tags === undefined) event.tags = [tag];
  else event.tags.push(tag);
}

/** Rows in the form of an export fill each field from the column of its name. Other rows fill only the time. */
function defaultRules(columns: readonly string[], given: readonly MapRule[], isExport: boolean): MapRule[] {
  const isGiven = (field: Field): boolean =>
    given.some((rule) => (isData(field) ? isData(rule.field) : rule.field === field && rule.key === undefined));
  return FIELDS.filter((field) => (isExport || field === 'occurredAt') && !isGiven(field)).flatMap((field) => {
    const name = (field === 'occurredAt' ? [field, 'timestamp'] : [field]).find((each) => findColumn(columns, each));
    return name === undefined ? [] : { field, parts: [{ name, isOptional: true }] };
  });
}
