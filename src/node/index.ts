/** Configures, starts and stops a node, either as a server or embedded in an application. */

export type { Caller, NewBatch, ReadPart, ReadRequest, Receipt, Service } from '../service/index.js';
export { unrestricted } from '../service/index.js';
export type { Logging, Metrics } from '../telemetry/index.js';
export { createLogging, createMetrics } from '../telemetry/index.js';
export {
  type BackupRun,
  type BackupSummary,
  backUp,
  type Damage,
  type DumpEnd,
  type DumpedEnd,
  type DumpOptions,
  type DumpSink,
  dumpStopped,
  type InspectedGroup,
  type InspectedNode,
  type InspectedSegment,
  inspectStopped,
  inspectSurvivor,
  nodesIn,
  type Remedy,
  type Restored,
  type RestorePoint,
  recoverSurvivor,
  requireReached,
  requireSameActor,
  restoreFrom,
  type StoppedNodeAddress,
  type SurvivingStream,
  type Survivor,
  type Verification,
  type VerifiedGroup,
  verifyBackup,
  verifyStopped,
} from './compat/offline-tools.js';
export type { ServerConfig } from './compat/server-config.js';
export { type RunningNode, startNode } from './compat/start-node.js';
export {
  type Address,
  type ConfigInput,
  type Context,
  type ContextOption,
  type Contexts,
  type Environment,
  environmentName,
  type Flags,
  formatAddress,
  loadContexts,
  OPTION_NAMES,
  type OptionName,
  optionOf,
  parseAddress,
  type Resolution,
  resolveConfig,
  type ServerConfig as ResolvedServerConfig,
  type ServerOption,
  VERSION,
} from './config/index.js';
export type { ConnectOptions } from './embedded/local-clients.js';
export type { OpenOptions } from './embedded/options.js';
export { open, type Store } from './embedded/store.js';
