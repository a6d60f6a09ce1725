import type { Document } from 'yaml';
import { LIMITS, maskSecrets } from '../../base/index.ts';
import { unknownSetting } from './unknown-setting.ts';
import { yaml } from './yaml-library.ts';

/** The long names of the client options that a context can set. */
export const CONTEXT_OPTIONS = ['host', 'port', 'stream', 'api-key', 'token', 'ca', 'cluster-key'] as const;

export type ContextOption = (typeof CONTEXT_OPTIONS)[number];

export type Context = ReadonlyMap<ContextOption, string>;

const CURRENT = 'current-context';

/** The user's saved cluster connections. */
export interface Contexts {
  /** The default context. */
  readonly current: string | undefined;
  readonly byName: ReadonlyMap<string, Context>;
}

/** Parses the contexts file. Errors never quote its values, which may be secrets. */
export function parseContexts(text: string): Contexts {
  const byName = new Map<string, Context>();
  const { [CURRENT]: current, contexts, ...others } = recordIn(contentsOf(documentOf(text)) ?? {}, 'the file');
  requireNone(others, [CURRENT, 'contexts']);
  for (const [name, definition] of Object.entries(recordIn(contexts ?? {}, 'contexts')))
    byName.set(name, contextIn(definition, `contexts.${maskSecrets(name)}`));
  if (current === undefined || current === null) return { current: undefined, byName };
  if (typeof current !== 'string' || !byName.has(current))
    throw new Error(`${CURRENT} does not name a defined context`);
  return { current, byName };
}

/** Returns the file's text with another current context, preserving everything else. */
export function withCurrentContext(text: string, name: string): string {
  const document = documentOf(text);
  document.set(CURRENT, name);
  return document.toString({ lineWidth: 0 });
}

/** Returns the file's text without a context. If it was the current one, no context is current afterwards. */
export function withoutContext(text: string, name: string): string {
  const document = documentOf(text);
  document.deleteIn(['contexts', name]);
  if (document.get(CURRENT) === name) document.delete(CURRENT);
  return document.toString({ lineWidth: 0 });
}

function contentsOf(document: Document): unknown {
  try {
    return document.toJS({ maxAliasCount: LIMITS.configFileAliases });
  } catch {
    // The library's message quotes the alias.
    throw new Error('it has an undefined alias or too many aliases; put quotes around a value that starts with "*"');
  }
}

function documentOf(text: string): Document {
  const { isMap, LineCounter, parseDocument } = yaml();
  const lines = new LineCounter();
  // Read all scalars as strings, because the default schema would read the stream name 007 as the number 7.
  const strings = { schema: 'failsafe', customTags: ['null' as const] };
  const document = parseDocument(text, { ...strings, lineCounter: lines, prettyErrors: false });
  const [problem] = [...document.errors, ...document.warnings];
  if (problem !== undefined)
    throw new Error(`line ${lines.linePos(problem.pos[0]).line} is not valid YAML (${problem.code})`);
  if (document.contents !== null && !isMap(document.contents)) throw new Error('it has no "contexts:"');
  return document;
}

function contextIn(definition: unknown, place: string): Context {
  const record = recordIn(definition, place);
  const known = CONTEXT_OPTIONS.flatMap((option) => {
    const { [option]: value = undefined } = record;
    if (value === undefined) return [];
    if (typeof value !== 'string') throw new Error(`${place}.${option} must be a single value`);
    return [[option, value] as const];
  });
  requireNone(
    Object.fromEntries(Object.entries(record).filter(([key]) => !isContextOption(key))),
    CONTEXT_OPTIONS,
    place,
  );
  return new Map(known);
}

function isContextOption(key: string): key is ContextOption {
  return CONTEXT_OPTIONS.some((option) => option === key);
}

function recordIn(value: unknown, place: string): Record<string, unknown> {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return { ...value };
  throw new Error(`${place} must be a list of "key: value" lines`);
}

function requireNone(others: Readonly<Record<string, unknown>>, known: readonly string[], place = 'the file'): void {
  const [other] = Object.keys(others);
  if (other === undefined) return;
  throw new Error(`${place} has the ${unknownSetting(other, known)}`);
}
