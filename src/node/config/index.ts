/** Defines a node's settings and resolves them from flags, the environment and the configuration file. */

import type { ConfigInput, Resolution } from './server-config.ts';

export { VERSION } from '../version.ts';
export { type Address, formatAddress, parseAddress } from './addresses.ts';
export type { Context, ContextOption, Contexts } from './contexts.ts';
export {
  environmentName,
  OPTION_NAMES,
  type OptionName,
  optionOf,
} from './options.ts';
export type { BackupConfig, ConfigInput, Environment, Flags, Resolution, ServerConfig } from './server-config.ts';

/** Imports the context parser lazily, because it is slow to load and rarely needed. */
export const loadContexts = () => import('./contexts.ts');

/**
 * Resolves a node's settings. Flags override the environment, which overrides the configuration file.
 *
 * @example
 * const resolution = await resolveConfig({ flags: { port: '3000' }, env: process.env, readFile });
 */
export async function resolveConfig(input: ConfigInput): Promise<Resolution> {
  // Imported lazily, because this module takes longer to load than a client command takes to run. Client commands need
  // only the option table.
  const { resolveSettings } = await import('./resolve.ts');
  return resolveSettings(input);
}
export { NO_BACKUP } from './values.ts';
