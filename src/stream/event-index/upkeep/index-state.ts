/** The condition of one replica's index. See docs/internals/event-index.md. */
export type IndexState =
  /** Idle, without memory or open files. The next query opens it. */
  | 'closed'
  /** Open, and at most a few seconds behind the log. */
  | 'current'
  /** Far behind the writes, which the leader therefore delays. */
  | 'outrun'
  /** Briefly suspended, while an erasure is loaded, a corrupt index is deleted or a small one is copied. */
  | 'paused'
  /** It cannot be written, or the replica has stopped, but it covers most of the log. */
  | 'stalled'
  /** It is being copied from a peer, or built from the log. */
  | 'building'
  /** A corrupt file is being replaced. This concerns only the queries that need the file. */
  | 'repairing'
  /** A build or a repair cannot continue for now. */
  | 'failed';

export type Caller =
  /** A request that the leader on another node can still take. */
  | 'forwardable'
  /** Any other request. */
  | 'request'
  /** A tail, consumer group, webhook, schedule or running erasure. */
  | 'background'
  /** A read that its client has spread to this replica, and can send to another. */
  | 'spread'
  /** Work that is also cheap without the index, or can be skipped. */
  | 'optional';

export type Action =
  /** Index the missing records, and run the query. */
  | 'serve'
  /** Wait for the index as long as necessary. */
  | 'wait'
  | 'forward'
  /** Fail with NOT_READY, unless the index is ready within the caller's time limit. A spread read does not wait. */
  | 'refuse'
  /** Use the log for whatever the index lacks. */
  | 'scan';

/** What happens to a query that the index cannot answer at once. */
export const ACTIONS: Readonly<Record<IndexState, Readonly<Record<Caller, Action>>>> = {
  closed: { forwardable: 'serve', request: 'serve', background: 'serve', spread: 'serve', optional: 'serve' },
  current: { forwardable: 'serve', request: 'serve', background: 'serve', spread: 'serve', optional: 'serve' },
  outrun: { forwardable: 'wait', request: 'wait', background: 'wait', spread: 'refuse', optional: 'scan' },
  paused: { forwardable: 'wait', request: 'wait', background: 'wait', spread: 'wait', optional: 'scan' },
  stalled: { forwardable: 'scan', request: 'scan', background: 'scan', spread: 'scan', optional: 'scan' },
  building: { forwardable: 'forward', request: 'refuse', background: 'wait', spread: 'refuse', optional: 'scan' },
  repairing: { forwardable: 'forward', request: 'refuse', background: 'wait', spread: 'refuse', optional: 'scan' },
  failed: { forwardable: 'forward', request: 'scan', background: 'scan', spread: 'refuse', optional: 'scan' },
};

/** Whether a replica leaves leadership and indexed reads to others. */
export function lacksIndex(state: IndexState): boolean {
  return ACTIONS[state].forwardable === 'forward';
}

/** What a query needs: only that its `records` are indexed, or also that all `files` are intact. */
export type Need = 'records' | 'files';
