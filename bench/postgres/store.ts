import { randomBytes } from 'node:crypto';

/** One event of the initial data. `version` is its zero-based position in its aggregate. */
export interface Row {
  readonly aggregate: string;
  readonly version: number;
  readonly tags: readonly string[] | undefined;
}

/** One application process's connection to a store. Loads resolve with the aggregate's balance. */
export interface Session {
  /** Appends rows atomically, without a condition. */
  append(rows: readonly Row[]): Promise<void>;
  /** Fetches the event at a zero-based position of the initial data, and returns its amount. */
  get(position: number): Promise<number>;
  load(aggregate: string): Promise<number>;
  /** Loads an aggregate and appends one event, retrying if the aggregate has changed in between. */
  command(aggregate: string, tags?: readonly string[]): Promise<void>;
  /** Claims a unique name: appends an event on the condition that the name has no events yet. */
  claim(name: string): Promise<void>;
  /** Only Flotilla has tags. */
  loadByTag?(tag: string): Promise<number>;
  commandByTags?(tags: readonly string[]): Promise<void>;
}

export interface SessionOptions {
  /** The number of calls that the session will have in flight. */
  readonly inFlight: number;
  /** Whether the session may remember aggregates between commands. */
  readonly caches?: boolean;
}

/** Three replicas on loopback that acknowledge a write once two have fsynced it. Disposing stops them. */
export interface Store extends AsyncDisposable {
  readonly version: string;
  /** The session is closed with the store, or by a restart. */
  connect(options: SessionOptions): Session;
  /** Called after the initial data is written. */
  optimize(): Promise<void>;
  /** Waits for the background work that follows a bulk import, if the store has any. */
  settle?(): Promise<void>;
  bytesPerReplica(): Promise<number>;
  /** The highest resident memory of a node, if the store can measure it. */
  peakMiB?(): number;
  /** Stops all replicas, calls `whileStopped` with their directory and starts them. Returns the startup time in ms. */
  restart(whileStopped?: (directory: string) => void): Promise<number>;
}

export interface Deposit {
  readonly amount: number;
}

const POOL = randomBytes(1 << 20).toString('base64url');

export function randomText(length: number): string {
  const start = Math.floor(Math.random() * (POOL.length - length));
  return POOL.slice(start, start + length);
}

/** About 128 bytes as JSON, 50 of which are random. */
export function deposit(): Deposit & Readonly<Record<string, unknown>> {
  return { amount: 1, currency: 'EUR', channel: 'web', reference: randomText(30), user: randomText(20) };
}
