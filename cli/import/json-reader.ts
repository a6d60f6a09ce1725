import { FlotillaError, invalidArgument } from '../../src/base/index.ts';
import { type ExportedEvent, exportedEventFromJson, memberTexts, parseRecord } from '../../src/codecs/index.ts';
import { givenOccurrenceOf, parseEventId } from '../../src/event/index.ts';
import { checkJsonLine } from '../events/lines.ts';
import { isEscapedJson, unescaped } from './backslashes.ts';
import { type Cell, cellsOf } from './csv-cells.ts';
import type { Entry, ReadOptions, RowReader } from './input.ts';
import { missingColumnsText, missingNames } from './map-rules.ts';
import { Omissions } from './omissions.ts';
import { oversizeProblem } from './oversized-json.ts';
import { emptyTimeText, RowMapping } from './row-mapping.ts';
import { timeOf } from './times.ts';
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

  constructor(first: string, options: ReadOptions, omissions: Omissions) {
    this.options = options;
    this.omissions = omissions;
    const { rules, timeZone, dateOrder, nullText } = options;
    this.isMapped = rules.length > 0 || (timeZone ?? dateOrder ?? nullText) !== undefined;
    this.isArray =
      this.isMapped && first.startsWith('[{') && !oversizeProblem(first, rules) && isJson(elementOf(first));
  }

  read(written: string, line: number): Entry | undefined {
    if (line < (this.options.fromLine ?? 0)) return void this.skim(written);
    const field = `line ${line}`;
    const problem = oversizeProblem(written, this.options.rules);
    if (problem !== undefined) throw new FlotillaError('MESSAGE_TOO_LARGE', `${field}: ${problem}`);
    const text = this.jsonOf(written);
    if (text.trim() === '' || DUMP_HEADER.test(text)) return undefined;
    checkJsonLine(text, field);
    try {
      return this.entryOf(text, line);
    } catch (cause) {
      if (!isEscapedJson(text)) throw cause;
      throw invalidArgument(`${field}: not JSON; for the text output of PostgreSQL's \\copy, add --format postgres`, {
        cause,
      });
    }
  }

  private entryOf(text: string, line: number): Entry | undefined {
    const field = `line ${line}`;
    if (isCancelled(text)) return void this.omissions.count('cancelled');
    if (this.isMapped) {
      const { mapping, cells } = this.rowOf(text, field, 'imported');
      return mapping.entryOf(cells, line);
    }
    const { id, timestamp, hasTimeKey, event } = exportedOf(text, field);
    const isDated = givenOccurrenceOf(event) !== undefined;
    // A serialized draft has a `timestamp` of null, which only marks its version.
    const isTimed = hasTimeKey || (timestamp === '' && !this.options.isPlain);
    if (isTimed && !timestamp && !isDated)
      return { line, id, event, emptyTime: emptyTimeText(field, hasTimeKey ? 'occurredAt' : 'timestamp') };
    if (this.options.isPlain || !timestamp || isDated) return { line, id, timestamp, event };
    try {
      return {
        line,
        id,
        timestamp,
        event: Object.assign(event, { occurredAt: timeOf(String(timestamp), this.options) }),
      };
    } catch (cause) {
      throw cause instanceof BadValue ? invalidArgument(`${field}.timestamp: ${cause.message}`, { cause }) : cause;
    }
  }

  private jsonOf(written: string): string {
    // Concatenated files can each have a byte order mark.
    const text = written.startsWith('\ufeff') ? written.slice(1) : written;
    if (this.isArray) return elementOf(text);
    if (this.options.format === 'postgres') return unescaped(text);
    const cells = QUOTED_OBJECT.test(text) && cellsOf(text.trim(), { delimiter: ',', isPadded: false });
    return Array.isArray(cells) && cells.length === 1 ? String(cells[0]) : text;
  }

  private skim(written: string): void {
    if (!this.isMapped || oversizeProblem(written, this.options.rules) !== undefined) return;
    try {
      const { mapping, cells } = this.rowOf(this.jsonOf(written), 'a skipped line', 'skipped');
      mapping.skim(cells);
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
    }
  }

  private rowOf(text: string, field: string, use: 'imported' | 'skipped'): { mapping: RowMapping; cells: Cell[] } {
    const record = parseRecord(text, field);
    const columns = [...record.keys()];
    const keys = use + JSON.stringify(columns);
    let mapping = this.mappings.get(keys);
    if (mapping === undefined) {
      if (this.mappings.size === CACHED_MAPPINGS || keys.length > CACHED_KEYS_LENGTH) this.mappings.clear();
      const omissions = use === 'imported' ? this.omissions : Omissions.unreported();
      mapping = new RowMapping({ columns, delimiter: undefined }, this.options, omissions);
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
    return { mapping, cells };
  }

  /**
   * Requires each mapped key in one of the first lines, because a misspelled one would be null in every event. Returns
   * false if it needs more lines.
   */
  checkKeys(start: readonly string[], isWhole: boolean): boolean {
    const { rules, storedLine } = this.options;
    if (!this.isMapped || storedLine > 0) return true;
    const texts = start.filter((text) => !oversizeProblem(text, rules)).map((text) => this.jsonOf(text));
    const objects = texts.filter((text) => /^\s*\{/.test(text) && !DUMP_HEADER.test(text) && isJson(text));
    const rows = objects.map((text) => Object.keys(JSON.parse(text)));
    const missing = missingNames(rules, []).filter((name) =>
      rows.every((keys) => missingNames(rules, keys).includes(name)),
    );
    if (missing.length === 0 || !isWhole || rows.length === 0) return missing.length === 0 || isWhole;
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
  if (!/^\s*\{/.test(text) || !isJson(text)) return undefined;
  const row: { id?: unknown; namespace?: unknown } = JSON.parse(text);
  if (row.namespace === undefined) return `The line ${missingColumnsText(['namespace'], Object.keys(row))}`;
  try {
    if (row.id !== undefined && row.id !== null) parseEventId(String(row.id), 'id');
    return undefined;
  } catch {
    return "To keep the id of another system as a tag, add --map 'tag=source:{id}'";
  }
}
