/** The state of an event in the memory of a consumer group. See docs/internals/delivery.md. */
export type DeliveryState =
  /** Read from the log, but not yet ready, because an earlier event or a carried event may block its lane. */
  | 'waiting'
  /** Ready for the next consumer that can take it. */
  | 'queued'
  /** Held by a consumer. */
  | 'leased'
  /** The acknowledgement is being committed. The lease remains, but cannot end or be settled again. */
  | 'settling'
  /** Waiting for the time of its next delivery. */
  | 'backoff'
  /** The parked copy is being committed. */
  | 'parking'
  /** No longer tracked. An event that is still unsettled is read again as a new object. */
  | 'closed';

/** The states that may follow each state. Any other transition would lose an event or deliver it twice at once. */
export const TRANSITIONS: Readonly<Record<DeliveryState, readonly DeliveryState[]>> = {
  waiting: ['queued', 'backoff', 'closed'],
  queued: ['leased', 'parking', 'closed'],
  leased: ['settling', 'queued', 'backoff', 'parking', 'closed'],
  settling: ['closed', 'leased'],
  backoff: ['queued', 'parking', 'closed'],
  parking: ['closed', 'backoff', 'queued'],
  closed: [],
};
