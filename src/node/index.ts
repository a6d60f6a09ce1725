/** Runs a node, either as a server or embedded in an application. */

export type { ConnectOptions } from './embedded/local-clients.js';
export type { OpenOptions } from './embedded/options.js';
export { open, type Store } from './embedded/store.js';
export { VERSION } from './version.js';
