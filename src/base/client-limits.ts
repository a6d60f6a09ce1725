const MiB = 1024 * 1024;

/** Limits of the client and of its multiplexed reads; part of `LIMITS`. */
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

  // Multiplexed reads
  /** Commands in one message. */
  multiplexCommands: 64,
  /** A node ends a stream whose client keeps sending commands while this many answers wait for it. */
  multiplexQueuedAnswers: 8192,
  /** If a get's event has more data and cannot be sent immediately, the node drops it and reads it again later. */
  multiplexQueuedEventBytes: 4096,
  /** Calls that a client has sent on one stream without a first answer. Further calls wait in the client. */
  multiplexUnansweredCalls: 256,
  /** Calls that may wait in the client for one stream. */
  multiplexBacklogCalls: 1_048_576,
  /** A client ends an unused stream after this time, because an open stream keeps its process alive. */
  multiplexIdleMs: 100,
  /** A client uses plain calls for this long after a node turned out not to support multiplexing. */
  multiplexProbeMs: 60_000,
} as const;
