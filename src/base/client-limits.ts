const MiB = 1024 * 1024;

/** Limits of the client and of its multiplexed calls; part of `LIMITS`. */
export const CLIENT_LIMITS = {
  // What may wait in a client
  /** Batches of one producer that were sent and not answered, at most as many as the stream remembers of it. */
  clientBatchesInFlight: 16,
  /** Conditional ones, each of a producer of its own. */
  clientIndependentInFlight: 256,
  /** A client says "not writable" above these; see FlotillaClient.drained(). */
  clientBufferBytes: 16 * MiB,
  clientBufferCalls: 65536,
  /** Beyond these produce() is refused with TOO_MANY_REQUESTS. */
  clientPendingBytes: 256 * MiB,
  clientPendingCalls: 1048576,
  /** A larger batch travels alone, so that a node which finds it too large refuses nothing else with it. */
  clientLoneBatchBytes: 1 * MiB,
  /** Addresses that a client was given or learned. */
  clientHosts: 64,

  // Multiplexed calls
  /** Commands in one message. */
  multiplexCommands: 64,
  /** A node ends a stream whose client keeps sending commands while this many answers wait for it. */
  multiplexQueuedAnswers: 8192,
  /** If a get's event has more data and cannot be sent immediately, the node drops it and reads it again later. */
  multiplexQueuedEventBytes: 4096,
  /** Calls that a client has sent on one stream without a first answer. Further calls wait in the client. */
  multiplexUnansweredCalls: 256,
  /** Each event stream may have this many, even if other event streams have used up that limit. */
  multiplexReservedCalls: 8,
  /** Calls of one event stream that may wait in the client. */
  multiplexBacklogCalls: 1_048_576,
  /** A client ends an unused stream after this time, because an open stream keeps its process alive. */
  multiplexIdleMs: 100,
  /** A client uses plain calls for this long after a node turned out not to support multiplexing. */
  multiplexProbeMs: 60_000,
  /** A multiplexed producer pauses while this much is unanswered. A node queues twice as much for it. */
  multiplexProduceWindowBytes: 1 * MiB,
  /** If this many producers of a multiplexed stream await answers, each sends one small batch at a time. */
  multiplexCrowdedCalls: 8,
  /** Requests that a node queues for all busy producers of one multiplexed stream. */
  multiplexQueuedRequestBytes: 8 * MiB,
  /** How long a failing multiplexed stream waits for the outcomes of its batches. */
  multiplexSettleMs: 1000,
} as const;
