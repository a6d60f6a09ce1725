const KiB = 1024;
const MiB = 1024 * KiB;

/** What the HTTP port takes: a part of `LIMITS`, for its readers. */
export const HTTP_LIMITS = {
  /** Requests in progress, by kind. A low limit of open files reduces them: see `descriptorBudget`. */
  httpEventStreams: 1536,
  httpWebSockets: 1536,
  httpCalls: 192,
  /** What callers have not yet taken of all answers. */
  httpUnsentBytes: 32 * MiB,
  /** Requests that a connection has sent without waiting for the answers to those before … */
  httpPipelinedRequests: 100,
  /** … and all connections together. */
  httpWaitingRequests: 2048,
  httpHeaderBytes: 8 * KiB,
  /** How long a request's head may take to arrive … */
  httpHeadersTimeoutMs: 5_000,
  /** … and a body that is held as a whole. */
  httpBodyMs: 60_000,
  /** How long a call may wait for events of a group. */
  httpPullMs: 20_000,
  /** A connection on which nothing moves is closed after this time; longer than a usual scrape interval. */
  httpIdleMs: 65_000,
  /** How often a stream of events says that it is alive. */
  httpHeartbeatMs: 15_000,
  /** One event as JSON: nothing can interrupt JSON.parse … */
  httpEventBytes: 2 * MiB,
  /** … and a batch of them, which is packed in one go as well. */
  httpBatchBytes: 4 * MiB,
  httpBatchEvents: 8192,
  /** The JSON of settings and permissions. */
  httpSettingsBytes: 512 * KiB,
  /** A message over a websocket: each connection may hold one that has not arrived whole. */
  socketMessageBytes: 256 * KiB,
  /** What a websocket may follow at a time. */
  socketSubscriptions: 8,
  /** How long one may be open before it is said who has opened it. */
  socketLoginMs: 10_000,
  /** What a node holds of the bodies of all requests, and of the events that it has made of them … */
  httpBodiesBytes: 32 * MiB,
  /** … beside bodies of up to this size, which never wait … */
  httpSmallBodyBytes: 32 * KiB,
  /** … and so many of any size. */
  httpOverdrafts: 3,
  /** Events of one page: where nobody says how many, and at most. */
  httpPageEvents: 100,
  httpPageEventsMax: 1000,
  /** Namespaces that one request for a level of the namespace tree counts. */
  namespaceTreeScan: 250_000,
  /** How long /v1/cluster/activity waits for a member, and how many unavailable streams it names. */
  activityTimeoutMs: 2000,
  activityStreamNames: 10,
} as const;
