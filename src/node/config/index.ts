import type { ConfigInput, Resolution } from './server-config.js';

export { VERSION } from '../version.js';
export { type Address, formatAddress, parseAddress } from './addresses.js';
export type { Context, ContextOption, Contexts } from './contexts.js';
export { environmentName, OPTION_NAMES, type OptionName, optionOf, type ServerOption } from './options.js';
export type { ConfigInput, Environment, Flags, Resolution, ServerConfig } from './server-config.js';

/** The user's contexts: few have any, and what reads them takes time to load. */
export const loadContexts = () => import('./contexts.js');

/**
 * Settings of a node from the command line, the environment and the
 * configuration file; for each option the first of them that has it holds.
 */
export async function resolveConfig(input: ConfigInput): Promise<Resolution> {
  // What it needs takes longer to load than a whole client command, which needs only the table.
  const { resolveSettings } = await import('./resolve.js');
  return resolveSettings(input);
}
