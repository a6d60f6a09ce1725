import type { FlotillaClient } from '../../../../src/client/index.ts';
import type { StoredEvent, StreamLedger } from '../../mixed/stream-ledger.ts';
import type { Cluster } from '../cluster.ts';
import type { Progress } from '../progress.ts';

export interface LoadContext {
  readonly cluster: Cluster;
  /** Two instances of an application, which first contact different nodes. */
  readonly clients: readonly [FlotillaClient, FlotillaClient];
  readonly ledger: StreamLedger;
  readonly progress: Progress;
}

/** Checks a load's rules against the events that the stream has at the end. */
export type Verify = (events: readonly StoredEvent[]) => void | Promise<void>;

/** One of a few entities, so that work on them collides. */
export function anyKey(): number {
  return Math.floor(Math.random() * 4);
}
