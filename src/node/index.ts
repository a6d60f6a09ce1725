/** Configures, starts and stops a node, either as a server or embedded in an application. */

export type { Caller, NewBatch, ReadPart, ReadRequest, Receipt, Service } from '../service/index.js';
export { unrestricted } from '../service/index.js';
export type { Logging, Metrics } from '../telemetry/index.js';
export { createLogging, createMetrics } from '../telemetry/index.js';
export * from './compat/offline-tools.js';
export type { ServerConfig } from './compat/server-config.js';
export { type RunningNode, startNode } from './compat/start-node.js';
export type { ServerConfig as ResolvedServerConfig } from './config/index.js';
export * from './config/index.js';
export type { ConnectOptions } from './embedded/local-clients.js';
export type { OpenOptions } from './embedded/options.js';
export { open, type Store } from './embedded/store.js';
