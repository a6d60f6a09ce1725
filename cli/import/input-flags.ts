import type { Command } from 'commander';
import { TimeZone } from '../../src/base/index.js';
import { collect } from '../command-word.js';
import type { Settings } from '../io/options.js';
import { FORMATS, type InputOptions } from './input.js';
import { mapRulesOf } from './map-rules.js';
import { DATE_ORDERS } from './times.js';
import { DECIMAL_MARKS } from './values.js';

export function addInputOptions(command: Command): Command {
  return command
    .option('--map <field=template>', "fill a field from columns, as in 'namespace=/orders/{id}'; repeatable", collect)
    .option('--format <format>', 'jsonl, csv, tsv, or postgres for the text format of COPY (default: detected)')
    .option('--columns <names>', 'comma-separated column names, for a table without a header')
    .option('--encoding <name>', 'encoding of a file without a byte order mark, such as windows-1252 (default: utf-8)')
    .option('--null <text>', 'text that stands for a missing value, such as NULL')
    .option('--time-zone <zone>', 'zone of times that have none, such as UTC or Europe/Berlin')
    .option('--date-order <order>', 'dmy or mdy, for dates such as 01/02/2024')
    .option('--decimal <mark>', 'point or comma, for numbers such as 1,234')
    .option('--from-line <number>', 'skip the rows before this line');
}

export function inputOptionsOf(settings: Settings): InputOptions {
  const rules = settings.checked('map', () => mapRulesOf(settings.list('map') ?? []));
  const format = settings.word('format', FORMATS);
  const columns = settings.parsed('columns', (text) => text.split(',').map((name) => name.trim()));
  if (columns?.includes('')) settings.reject('columns', 'has an empty name');
  if (columns !== undefined && format === 'jsonl') settings.reject('columns', 'does not apply to JSON lines');
  return {
    rules,
    isPlain: rules.length === 0 && !settings.isGiven('name'),
    format,
    columns,
    encoding: settings.checkedText('encoding', (text) => new TextDecoder(text)),
    nullText: settings.text('null'),
    timeZone: settings.parsed('time-zone', (text) => new TimeZone(text)),
    dateOrder: settings.word('date-order', DATE_ORDERS),
    decimal: settings.word('decimal', DECIMAL_MARKS),
    fromLine: settings.integer('from-line', 1, Number.MAX_SAFE_INTEGER),
  };
}
