/** Configures, starts and stops a node, either as a server or embedded in an application. */

export type {
  /** @deprecated Use `open()` and its options. */
  Logging,
  /** @deprecated Use `open()` and its options. */
  Metrics,
} from '../telemetry/index.js';
export {
  /** @deprecated Use `open()` and its options. */
  createMetrics,
} from '../telemetry/index.js';
export {
  /** @deprecated Use `open()` and its options. */
  createLogging,
} from './compat/logging.js';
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
export type {
  /** @deprecated Use `open()` and its options. */
  ServerConfig,
} from './compat/server-config.js';
export type {
  /** @deprecated Use the client of `open()`. */
  Caller,
  /** @deprecated Use the client of `open()`. */
  NewBatch,
  /** @deprecated Use the client of `open()`. */
  ReadPart,
  /** @deprecated Use the client of `open()`. */
  ReadRequest,
  /** @deprecated Use the client of `open()`. */
  Receipt,
  /** @deprecated Use the client of `open()`. */
  Service,
} from './compat/service/index.js';
export {
  /** @deprecated Use the client of `open()`. */
  unrestricted,
} from './compat/service/index.js';
export {
  /** @deprecated Use `open()`. */
  type RunningNode,
  startNode,
} from './compat/start-node.js';
export {
  /** @deprecated Use `open()` and its options. */
  type Address,
  /** @deprecated Use `open()` and its options. */
  type ConfigInput,
  /** @deprecated Use `open()` and its options. */
  type Context,
  /** @deprecated Use `open()` and its options. */
  type ContextOption,
  /** @deprecated Use `open()` and its options. */
  type Contexts,
  /** @deprecated Use `open()` and its options. */
  type Environment,
  /** @deprecated Use `open()` and its options. */
  environmentName,
  /** @deprecated Use `open()` and its options. */
  type Flags,
  /** @deprecated Use `open()` and its options. */
  formatAddress,
  /** @deprecated Use `open()` and its options. */
  loadContexts,
  /** @deprecated Use `open()` and its options. */
  OPTION_NAMES,
  /** @deprecated Use `open()` and its options. */
  type OptionName,
  /** @deprecated Use `open()` and its options. */
  optionOf,
  /** @deprecated Use `open()` and its options. */
  parseAddress,
  /** @deprecated Use `open()` and its options. */
  type Resolution,
  /** @deprecated Use `open()` and its options. */
  resolveConfig,
  /** @deprecated Use `open()` and its options. */
  type ServerConfig as ResolvedServerConfig,
  /** @deprecated Use `open()` and its options. */
  type ServerOption,
  VERSION,
} from './config/index.js';
export type { ConnectOptions } from './embedded/local-clients.js';
export type { OpenOptions } from './embedded/options.js';
export { open, type Store } from './embedded/store.js';
