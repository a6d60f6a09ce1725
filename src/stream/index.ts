/** Implements a stream on top of a Raft group: appends, lookups, retention, consumer groups and scheduled delivery. */

export type { SaveOutcome } from './aggregate-snapshots.js';
export type { BacklogFigures } from './consumers/backlog.js';
export { type GroupFigures, unknownGroup } from './consumers/consumers.js';
export type { Delivery, MemberPort, Refusal, Seat, Settlement } from './consumers/member.js';
export { ExpiredDeliveries } from './consumers/member.js';
export { type ParkedEvent, parkedEventOf } from './consumers/parked.js';
export type { PullTerms } from './consumers/pulling-member.js';
export { selected } from './consumers/selected.js';
export type { Ancestor } from './descendants.js';
export type { Descendant } from './descent.js';
export type { Search } from './event-index/index.js';
export type { LastBatch, LocatedEvent } from './event-lookup.js';
export type { Heard, Listener, NonDurableBatch } from './listeners.js';
export * from './ports.js';
export { inTurns, ReadTurns } from './read-turns.js';
export { type OpenedProducer, Stream } from './stream.js';
export { DEFAULT_GROUP, incarnationOf, notOvertaken, type StreamGroup, type StreamObserver } from './stream-group.js';
export { type HostedStream, StreamHost } from './stream-host.js';
export { unknownChannel } from './subscribers.js';
