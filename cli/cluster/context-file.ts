import { statSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { containsSecret, messageOf } from '../../src/base/index.ts';
import { type Context, type Contexts, loadContexts } from '../../src/node/config/index.ts';
import { permissionsOf } from '../../src/platform/index.ts';
import { warn } from '../io/output.ts';
import { readTextFile } from '../io/text-file.ts';

/** The options whose values are file paths. */
const FILES: ReadonlySet<string> = new Set(['ca', 'cluster-key']);

/** Returns the path of the user's config file. As the XDG specification requires, a relative base is ignored. */
export function contextFilePath(): string {
  const { XDG_CONFIG_HOME: home = '' } = process.env;
  return join(isAbsolute(home) ? home : join(homedir(), '.config'), 'flotilla', 'config.yaml');
}

/** Returns undefined if the file does not exist. Errors include the file's path. */
export async function readContexts(): Promise<(Contexts & { readonly text: string }) | undefined> {
  const path = contextFilePath();
  if (statSync(path, { throwIfNoEntry: false }) === undefined) return undefined;
  const text = readTextFile(path);
  const { parseContexts } = await loadContexts();
  try {
    return { ...parseContexts(text), text };
  } catch (error) {
    throw new Error(`${path}: ${messageOf(error)}`);
  }
}

/** Returns the named or current context, or an empty one if none is selected. Throws if it is not defined. */
export async function contextOf(name: string | undefined): Promise<Context> {
  const path = contextFilePath();
  const contexts = await readContexts();
  const { current, byName } = contexts ?? { current: undefined, byName: new Map<string, Context>() };
  const chosen = name ?? current;
  if (chosen === undefined) return new Map();
  const context = byName.get(chosen);
  if (context === undefined)
    throw new Error(`${path} has no context ${JSON.stringify(chosen)}${contextListText(byName)}`);
  const isSecret = context.has('api-key') || context.has('token') || [...context.values()].some(containsSecret);
  if (isSecret && (permissionsOf(path) & 0o007) !== 0)
    warn(`other users can read the secrets in ${path}; run: chmod 600 ${path}`);
  return new Map([...context].map(([option, value]) => [option, FILES.has(option) ? pathIn(path, value) : value]));
}

export function contextListText(byName: Contexts['byName']): string {
  return byName.size === 0 ? '' : `; available contexts: ${[...byName.keys()].join(', ')}`;
}

/** Resolves a relative path against the config file's directory, because commands can run from anywhere. */
function pathIn(file: string, path: string): string {
  if (containsSecret(path)) return path;
  return path.startsWith('~/') ? join(homedir(), path.slice(2)) : resolve(dirname(file), path);
}
