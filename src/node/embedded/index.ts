/** Runs a node inside an application's process, with in-process clients. */

export type { ServerConfig } from '../config/index.js';
export type { Volume } from '../volume.js';
export { GuestNode } from './guest-node.js';
export { type ConnectOptions, LocalClients } from './local-clients.js';
export { guestConfig, requireKnownKeys } from './options.js';
