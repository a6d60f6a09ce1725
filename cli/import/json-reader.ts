import { FlotillaError, invalidArgument } from '../../src/base/index.ts';
import { type ExportedEvent, exportedEventFromJson, memberTexts, parseRecord } from '../../src/codecs/index.ts';
import { givenOccurrenceOf, parseEventId } from '../../src/event/index.ts';
import { checkJsonLine } from '../events/lines.ts';
import { type Ambiguity, shown } from './ambiguities.ts';
import { type Backslashes, backslashesIn, suggestsEscapes, unescaped } from './backslashes.ts';
import { cellsOf } from './csv-cells.ts';
import type { Entry, ReadOptions, RowReader } from './input.ts';
import { missingColumnsText, missingNames } from './map-rules.ts';
import type { Omissions } from './omissions.ts';
import { oversizeProblem } from './oversized-json.ts';
import { emptyTimeText, RowMapping } from './row-mapping.ts';
import { timeReader } from './times.ts';
import { BadValue, isJson } from './values.ts';

const DUMP_HEADER = /^\{"stream":"[\w.-]+","incarnation":"[0-9a-f]{32}"\}\s*$/;
const EXPORTED = /^\{"id":"\d{25}"/;
const CACHED_MAPPINGS = 256;
/** The length of a line's keys up to which its mapping is cached beside others. */
const CACHED_KEYS_LENGTH = 16_384;

/** A JSON object as the only cell of a CSV row. */
export const QUOTED_OBJECT = /^"\{\s*"".*\}"\s*$/s;

/** Reads JSON lines, including a JSON column that PostgreSQL's \copy has quoted or escaped. */
export class JsonReader implements RowReader {
  readonly hidesTruncation = false;
  private readonly options: ReadOptions;
  private readonly omissions: Omissions;
  private readonly isMapped: boolean;
  /** By the keys of a line. */
  private readonly mappings = new Map<string, RowMapping>();
  private readonly isArray: boolean;
  private readonly readTime: (text: string) => number;
  private readonly escapes: Ambiguity;
  private backslashes: Backslashes;

  constructor(lines: readonly string[], options: ReadOptions, omissions: Omissions) {
    this.options = options;
    this.omissions = omissions;
    const { rules, timeZone, dateOrder, nullText, timeUnit, ambiguities } = options;
    this.isMapped = rules.length > 0 || (timeZone ?? dateOrder ?? nullText) !== undefined;
    const sample = lines.filter((text) => oversizeProblem(text, rules) === undefined);
    const [first = ''] = sample;
    this.isArray = this.isMapped && first.startsWith('[{') && isJson(elementOf(first));
    this.readTime = timeReader('timestamp', { timeUnit }, ambiguities);
    this.escapes = ambiguities.about('escapes');
    this.backslashes = this.isArray ? 'literal' : backslashesOf(sample, options);
    if (this.isMapped) this.checkKeys(sample);
  }

  read(written: string, line: number): Entry | undefined {
    if (line < (this.options.fromLine ?? 0)) return undefined;
    const field = `line ${line}`;
    const problem = oversizeProblem(written, this.options.rules);
    if (problem !== undefined) throw new FlotillaError('MESSAGE_TOO_LARGE', `${field}: ${problem}`);
    if (this.backslashes === 'unknown' && written.includes('\\')) {
      this.backslashes = backslashesIn([written]);
      if (this.backslashes === 'literal') this.escapes.refute();
      if (this.backslashes === 'escapes') this.escapes.support('strong', `${field} has PostgreSQL's escapes`);
    }
    const text = this.jsonOf(written);
    if (text.trim() === '' || DUMP_HEADER.test(text)) return undefined;
    checkJsonLine(text, field);
    if (isCancelled(text)) return void this.omissions.count('cancelled');
    if (this.isMapped) return this.mapped(text, line);
    this.compareEscapes(text, line);
    const { id, timestamp, hasTimeKey, event } = exportedOf(text, field);
    const isDated = givenOccurrenceOf(event) !== undefined;
    // A serialized draft has a `timestamp` of null, which only marks its version.
    const isTimed = hasTimeKey || (timestamp === '' && !this.options.isPlain);
    if (isTimed && !timestamp && !isDated)
      return { line, id, event, emptyTime: emptyTimeText(field, hasTimeKey ? 'occurredAt' : 'timestamp') };
    if (this.options.isPlain || !timestamp || isDated) return { line, id, timestamp, event };
    try {
      return { line, id, timestamp, event: Object.assign(event, { occurredAt: this.readTime(String(timestamp)) }) };
    } catch (cause) {
      throw cause instanceof BadValue ? invalidArgument(`${field}.timestamp: ${cause.message}`, { cause }) : cause;
    }
  }

  private compareEscapes(json: string, line: number): void {
    if (this.backslashes !== 'unknown' || !json.includes('\\') || !isJson(json)) return;
    // With an escaped quote, the meaning of the backslashes would be known.
    const strings = json.match(/"[^"]*"/g)?.filter((text) => text.includes('\\')) ?? [];
    this.escapes.differ(() => {
      const [written = json] = strings;
      const [literal, escaped] = [written, unescaped(written)].map((text) =>
        shown(isJson(text) ? JSON.parse(text) : text),
      );
      return `line ${line}: has ${literal} with --format jsonl, or ${escaped} with --format postgres`;
    });
    if (strings.some((text) => suggestsEscapes(unescaped(text.slice(1, -1)))))
      this.escapes.support(this.options.isPlain ? 'weak' : 'strong');
  }

  private jsonOf(written: string): string {
    // Concatenated files can each have a byte order mark.
    const text = written.startsWith('\ufeff') ? written.slice(1) : written;
    if (this.isArray) return elementOf(text);
    if (this.backslashes === 'escapes') return unescaped(text);
    const cells = QUOTED_OBJECT.test(text) && cellsOf(text.trim(), { delimiter: ',', isPadded: false });
    return Array.isArray(cells) && cells.length === 1 ? String(cells[0]) : text;
  }

  private mapped(text: string, line: number): Entry {
    const record = parseRecord(text, `line ${line}`);
    const columns = [...record.keys()];
    const keys = JSON.stringify(columns);
    let mapping = this.mappings.get(keys);
    if (mapping === undefined) {
      if (this.mappings.size === CACHED_MAPPINGS || keys.length > CACHED_KEYS_LENGTH) this.mappings.clear();
      mapping = new RowMapping({ columns, delimiter: undefined }, this.options, this.omissions);
      this.mappings.set(keys, mapping);
    }
    let written: ReadonlyMap<string, string> | undefined;
    const cells = columns.map((key) => {
      const value = record.get(key);
      if (value === null || value === this.options.nullText) return null;
      if (typeof value === 'string') return JSON.stringify(value);
      written ??= memberTexts(text);
      return written.get(key) ?? null;
    });
    for (const column of mapping.used) this.compareEscapes(cells[column] ?? '', line);
    return mapping.entryOf(cells, line);
  }

  /** A missing key counts as null, so a misspelled one would leave its field unset in every event. */
  private checkKeys(sample: readonly string[]): void {
    const texts = sample.map((text) => this.jsonOf(text)).filter((text) => /^\s*\{/.test(text) && isJson(text));
    const rows = texts.filter((text) => !DUMP_HEADER.test(text)).map((text) => Object.keys(JSON.parse(text)));
    const { rules } = this.options;
    const missing = missingNames(rules, []).filter((name) =>
      rows.every((keys) => missingNames(rules, keys).includes(name)),
    );
    if (rows.length === 0 || missing.length === 0) return;
    const advice = missing.includes('namespace') ? '' : `. If only later lines have it, write {${missing[0]}?}`;
    throw invalidArgument(`the start of the input ${missingColumnsText(missing, [...new Set(rows.flat())])}${advice}`);
  }
}

/** Whether an export marked the line's scheduled delivery as cancelled. Importing the event would deliver it. */
function isCancelled(text: string): boolean {
  return text.includes('"cancelled"') && EXPORTED.test(text) && isJson(text) && JSON.parse(text).cancelled === true;
}

/** SQLite's JSON mode and PostgreSQL's json_agg write an array with one element on each line. */
function elementOf(line: string): string {
  return line.trim().replace(/^\[|[,\]]$/g, '');
}

function backslashesOf(sample: readonly string[], { format }: ReadOptions): Backslashes {
  if (format === 'postgres') return 'escapes';
  if (format !== undefined || sample.some((text) => EXPORTED.test(text) || QUOTED_OBJECT.test(text))) return 'literal';
  return backslashesIn(sample);
}

/** Parses a line of an export. If it comes from another system, the error names the flags that read it. */
function exportedOf(text: string, field: string): ExportedEvent {
  try {
    return exportedEventFromJson(text, field);
  } catch (cause) {
    const advice = adviceFor(text);
    if (advice === undefined || !(cause instanceof FlotillaError)) throw cause;
    throw new FlotillaError(cause.code, `${cause.message}. ${advice}`, { cause });
  }
}

function adviceFor(text: string): string | undefined {
  if (!/^\s*\{/.test(text)) return undefined;
  if (!isJson(text))
    return isJson(unescaped(text)) ? "For the text output of PostgreSQL's \\copy, add --format postgres" : undefined;
  const row: { id?: unknown; namespace?: unknown } = JSON.parse(text);
  if (row.namespace === undefined) return `The line ${missingColumnsText(['namespace'], Object.keys(row))}`;
  try {
    if (row.id !== undefined && row.id !== null) parseEventId(String(row.id), 'id');
    return undefined;
  } catch {
    return "To keep the id of another system as a tag, add --map 'tag=source:{id}'";
  }
}
