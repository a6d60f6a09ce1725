import {
  actorId,
  asciiBytes,
  asciiText,
  ByteSink,
  ByteSource,
  counter,
  type LogIndex,
  logIndex,
} from '../../base/index.ts';
import type { EventId } from '../../event/index.ts';

/**
 * The content of a snapshot record, which caches the state of an aggregate. Snapshots are found through the event index
 * and are not part of the stream's state machine.
 */
export interface AggregateSnapshot {
  /** A hash of everything that determines the aggregate's state, except for the events. */
  readonly key: Uint8Array;
  /**
   * `firstCounter` and `lastId` identify the first and the last event that the state includes. `lastIndex` is the log
   * index of the record that holds the last event.
   */
  readonly firstCounter: number;
  readonly lastId: EventId;
  readonly lastIndex: LogIndex;
  readonly state: Uint8Array;
  /** The account that saved the snapshot. Only `attributed-snapshot` records have this field. */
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

/** Whether a purge has zeroed the payload. This is unambiguous, because a real snapshot never has an empty key. */
export function isPurgedSnapshot(payload: Uint8Array): boolean {
  return payload[0] === 0;
}
