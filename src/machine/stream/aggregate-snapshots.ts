import {
  actorId,
  asciiBytes,
  asciiText,
  ByteSink,
  ByteSource,
  counter,
  type LogIndex,
  logIndex,
} from '../../base/index.js';
import type { EventId } from '../../event/index.js';

/** The content of a snapshot record. It is found through the event index and is not part of the state. */
export interface AggregateSnapshot {
  /** A hash of everything that determines the state, except for the events. */
  readonly key: Uint8Array;
  /** The first and the last event in the state, and the record that holds the last. */
  readonly firstCounter: number;
  readonly lastId: EventId;
  readonly lastIndex: LogIndex;
  readonly state: Uint8Array;
  /** The account that saved it. Only an `attributed-snapshot` record has one. */
  readonly account?: string | undefined;
}

export function encodeAggregateSnapshot(snapshot: AggregateSnapshot): Uint8Array {
  const sink = new ByteSink();
  sink.prefixed(snapshot.key);
  sink.varint(snapshot.firstCounter);
  sink.varint(snapshot.lastId.counter);
  sink.varint(snapshot.lastId.actor);
  sink.varint(snapshot.lastIndex);
  sink.prefixed(snapshot.state);
  if (snapshot.account !== undefined) sink.prefixed(asciiBytes(snapshot.account));
  return sink.bytes;
}

export function decodeAggregateSnapshot(payload: Uint8Array): AggregateSnapshot {
  const source = new ByteSource(payload);
  return {
    key: source.prefixed(),
    firstCounter: source.varint(),
    lastId: { counter: counter(source.varint()), actor: actorId(source.varint()) },
    lastIndex: logIndex(source.varint()),
    state: source.prefixed(),
    account: source.atEnd ? undefined : asciiText(source.prefixed()),
  };
}

/** Whether a purge has zeroed the payload. A key is never empty. */
export function isPurgedSnapshot(payload: Uint8Array): boolean {
  return payload[0] === 0;
}
