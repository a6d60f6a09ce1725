import type { Command } from 'commander';
import { collect } from '../command-word.js';
import type { Settings } from '../io/options.js';
import { readTextFile } from '../io/text-file.js';

export function addHeaderOptions(command: Command): Command {
  return command
    .option('--header <header>', 'request header as "Name: value"; repeatable; replaces all custom headers', collect)
    .option('--header-file <file>', 'read request headers from a file, one per line');
}

/** Undefined if no headers are given. Errors never quote a header, because it may be a secret. */
export function headersOf(settings: Settings): Record<string, string> | undefined {
  if (!settings.isGiven('header') && !settings.isGiven('header-file')) return undefined;
  const headers = new Map<string, string>();
  const add = (line: string): void => {
    const colon = line.indexOf(':');
    if (colon < 1) throw new Error('each header must have the form "Name: value"');
    const name = line.slice(0, colon).trim();
    if (headers.has(name)) throw new Error('a header name is specified twice');
    headers.set(name, line.slice(colon + 1).trim());
  };
  settings.parsed('header-file', (path) => linesOf(readTextFile(path)).forEach(add));
  // Values can contain commas, so the environment variable has one header per line.
  if (settings.isFlagGiven('header')) settings.checked('header', () => settings.list('header')?.forEach(add));
  else settings.parsed('header', (text) => linesOf(text).forEach(add));
  return Object.fromEntries(headers);
}

function linesOf(text: string): string[] {
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  if (lines.length === 0) throw new Error('it contains no header');
  return lines;
}
