/** Runs a node, either as a server or embedded in an application. */

export type { ConnectOptions } from './embedded/local-clients.ts';
export type { OpenOptions } from './embedded/options.ts';
export { open, type Store } from './embedded/store.ts';
export { VERSION } from './version.ts';
