/** Runs a node inside an application's process, with in-process clients. */

export type { ServerConfig } from '../config/index.ts';
export type { Volume } from '../volume.ts';
export { GuestNode } from './guest-node.ts';
export { type ConnectOptions, LocalClients } from './local-clients.ts';
export { guestConfig, requireKnownKeys } from './options.ts';
