import type { Streams } from '../streams/streams.js';
import { LeaderCalls } from './leader-calls.js';
import { LeaderLocator } from './leader-locator.js';
import { type Relay, RelayedCalls } from './relayed-calls.js';
import { StreamCalls } from './stream-calls.js';

/** Routes use cases to a node that can run them. */
export interface Calls {
  readonly relayed: RelayedCalls;
  readonly elsewhere: LeaderLocator;
  /** For operations that must run on the leader. */
  readonly leader: LeaderCalls;
  /** For operations that any replica of the stream can run. */
  readonly anywhere: StreamCalls;
}

export function callsOver(relay: Relay, streams: Streams): Calls {
  const relayed = new RelayedCalls(relay);
  const elsewhere = new LeaderLocator(streams, relayed);
  const leader = new LeaderCalls(streams, relayed, elsewhere);
  return { relayed, elsewhere, leader, anywhere: new StreamCalls(relayed, elsewhere) };
}
