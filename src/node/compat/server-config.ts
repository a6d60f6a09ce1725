import { invalidArgument } from '../../base/index.js';
import { guestVariables, type ServerConfig as ResolvedServerConfig, resolveConfig } from '../config/index.js';

/** The settings of the first release. Every later setting is optional. */
type RequiredSetting =
  | 'actor'
  | 'host'
  | 'port'
  | 'advertise'
  | 'httpPort'
  | 'insecure'
  | 'peerAddresses'
  | 'electionTimeoutMs'
  | 'heartbeatIntervalMs'
  | 'dataDirectory'
  | 'cacheBytes'
  | 'segmentBytes'
  | 'minFreeBytes'
  | 'retention'
  | 'eventDataBytes'
  | 'logLevels'
  | 'logDestination'
  | 'warnings';

/**
 * The settings that `startNode` accepts. An omitted setting has its command-line default, except that the watchdog is
 * off. `resolveConfig` returns all of them.
 */
export type ServerConfig = Pick<ResolvedServerConfig, RequiredSetting> &
  Partial<Omit<ResolvedServerConfig, RequiredSetting>>;

export async function withDefaults(config: ServerConfig): Promise<ResolvedServerConfig> {
  // The watchdog kills the whole process, so an embedding program must opt in.
  const defaults = await resolveConfig({
    flags: { 'watchdog-timeout': '0' },
    env: guestVariables(),
    readFile: () => '',
  });
  if (!('config' in defaults)) throw invalidArgument(defaults.problems.join('\n'));
  return { ...defaults.config, ...config };
}
