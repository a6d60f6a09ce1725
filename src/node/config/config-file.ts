import type { Document, Pair } from 'yaml';
import { FlotillaError, LIMITS, MASK, messageOf } from '../../base/index.ts';
import { isOptionName, OPTION_NAMES, type OptionName } from './options.ts';
import type { RawSetting, SourceReading } from './server-config.ts';
import { unknownSetting } from './unknown-setting.ts';
import { yaml } from './yaml-library.ts';

/** Parses a configuration file. `read` returns the file's text or throws. */
export function settingsOfFile(path: string, read: (path: string) => string): SourceReading {
  let text: string;
  try {
    text = read(path);
  } catch (error) {
    if (error instanceof FlotillaError) return { settings: new Map(), problems: [`--config ${error.message}`] };
    return {
      settings: new Map(),
      problems: [`--config ${path}: can't be read (${messageOf(error)}); check the path and its permissions`],
    };
  }
  if (text.length > LIMITS.configFileBytes) {
    return {
      settings: new Map(),
      problems: [`--config ${path}: exceeds the size limit of ${LIMITS.configFileBytes} bytes`],
    };
  }
  return settingsOfYaml(path, text);
}

function settingsOfYaml(path: string, text: string): SourceReading {
  const { isMap, LineCounter, parseDocument } = yaml();
  const lines = new LineCounter();
  const at = (offset: number | undefined): string =>
    offset === undefined ? path : `${path}, line ${lines.linePos(offset).line}`;
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false });
  const problems = [...document.errors, ...document.warnings].map(
    ({ code, message, pos }) =>
      `${at(pos[0])}: ${code === 'RESOURCE_EXHAUSTION' ? 'is nested too deeply' : withoutSource(message)}`,
  );
  if (problems.length > 0 && text.includes('\u00a0'))
    problems.unshift(`${at(text.indexOf('\u00a0'))}: contains a no-break space, which YAML does not treat as a space`);
  const settings = new Map<OptionName, RawSetting>();
  if (problems.length > 0 || document.contents === null) return { settings, problems };
  if (!isMap(document.contents))
    return { settings, problems: [`${path}: must be a list of "key: value" lines, such as "port: 3000"`] };
  for (const pair of document.contents.items) {
    const { key, offset } = keyOf(pair);
    const where = at(offset);
    if (!isOptionName(key) || key === 'config') {
      const known = OPTION_NAMES.filter((name) => name !== 'config');
      problems.push(`${where}: ${unknownSetting(key, known)}`);
      continue;
    }
    try {
      const value: unknown = document.getIn([key], true);
      settings.set(key, { value: plain(value, document), source: `${key} (${where})` });
    } catch (error) {
      problems.push(`${where}: ${key}: ${withoutSource(messageOf(error))}`);
    }
  }
  return { settings, problems };
}

/** The YAML library ends some messages with a colon and the offending text, which may be a secret. */
function withoutSource(message: string): string {
  return message.replace(/(?<=\S): .*/s, `: ${MASK}`);
}

function keyOf({ key }: Pair): { key: string; offset: number | undefined } {
  if (!yaml().isScalar(key)) return { key: String(key), offset: undefined };
  return { key: String(key.value), offset: key.range?.[0] };
}

/** Converts a YAML node to a JavaScript value. Aliases are limited, because nested ones can expand to gigabytes. */
function plain(node: unknown, document: Document): unknown {
  // YAML reads 100.000 as 100, but its author may mean a hundred thousand.
  if (yaml().isScalar(node) && /^\d+\.\d{3}$/.test(node.source ?? '')) return node.source;
  if (node !== null && typeof node === 'object' && 'toJS' in node && typeof node.toJS === 'function') {
    return node.toJS(document, { maxAliasCount: LIMITS.configFileAliases });
  }
  return node;
}
