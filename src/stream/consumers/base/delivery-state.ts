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
  /** Waiting for the time of its next delivery, or for its content to be loaded. */
  | 'backoff'
  /** The parked copy is being committed. */
  | 'parking'
  /** No longer tracked. An event that is still unsettled is read again as a new object. */
  | 'closed';

/**
 * The states that may follow each state, and when. Any other transition would lose an event or deliver it twice at
 * once.
 */
export const TRANSITIONS: Readonly<Record<DeliveryState, { readonly [Next in DeliveryState]?: string }>> = {
  waiting: {
    queued: 'Nothing blocks its lane',
    backoff: 'It is first in its lane, and an earlier delay has not ended, or it is a replay that is unloaded',
    closed: 'It was removed or cancelled, its key or queue was deferred, or it duplicates a settled carried event',
  },
  queued: {
    leased: 'It is sent to a consumer',
    parking: 'An operator parks it',
    closed: 'It was removed or cancelled, its queue was deferred, or the filter or order changes',
  },
  leased: {
    settling: 'The consumer acknowledges it',
    queued: 'It is released, declined or rejected without a delay, or its lease is lost',
    backoff: 'It is postponed or rejected with a delay, or is released while suspected of crashing a consumer',
    parking: 'The consumer parks it, or its last attempt fails',
    closed: 'It is cancelled. Or it would be redelivered, but was removed or carried, or the runner has stopped',
  },
  settling: {
    closed: 'The commit succeeds',
    leased: 'The commit fails, and does not wait for space. The lease is renewed, so that the consumer can try again',
  },
  backoff: {
    queued: 'The delay ends, or an operator retries it',
    parking: 'An operator parks it',
    closed: 'It was removed or cancelled, or the filter or order changes',
  },
  parking: {
    closed: 'The commit succeeds. Or it fails, and the event was removed or carried, or the runner has stopped',
    backoff: 'The commit fails, and does not wait for space. The delay is `backoffMaxMs`',
    queued: 'The commit fails, and the stored `backoffMaxMs` is 0, which the APIs do not allow',
  },
  closed: {},
};
