const KiB = 1024;
const MiB = 1024 * KiB;

/** Limits of the HTTP API. They are part of `LIMITS`. */
export const HTTP_LIMITS = {
  /** Requests in progress, by kind. A low limit of open files reduces them: see `descriptorBudget`. */
  httpEventStreams: 1536,
  httpWebSockets: 1536,
  httpCalls: 192,
  /** Response bytes that callers have not read yet, across all requests. */
  httpUnsentBytes: 32 * MiB,
  /** Pipelined requests per connection. */
  httpPipelinedRequests: 100,
  /** Pipelined requests across all connections. */
  httpWaitingRequests: 2048,
  httpHeaderBytes: 8 * KiB,
  /** The timeout for receiving a request's headers. */
  httpHeadersTimeoutMs: 5_000,
  /** The timeout for receiving a body that is buffered whole. */
  httpBodyMs: 60_000,
  /** How long a pull may wait for events from a consumer group. */
  httpPullMs: 20_000,
  /** An idle connection is closed after this time, which is longer than a typical scrape interval. */
  httpIdleMs: 65_000,
  /** The heartbeat interval of a server-sent event stream. */
  httpHeartbeatMs: 15_000,
  /** One JSON event. Limited because `JSON.parse` blocks the event loop. */
  httpEventBytes: 2 * MiB,
  /** One batch of JSON events, which is also encoded without yielding. */
  httpBatchBytes: 4 * MiB,
  httpBatchEvents: 8192,
  /** A JSON body with settings or permissions. */
  httpSettingsBytes: 512 * KiB,
  /** The values in one JSON text, apart from event data, which is not parsed. */
  jsonValues: 65_536,
  /** One WebSocket message. Each connection may buffer one incomplete message. */
  socketMessageBytes: 256 * KiB,
  /** Concurrent subscriptions per WebSocket. */
  socketSubscriptions: 8,
  /** How long a WebSocket may stay open without authenticating. */
  socketLoginMs: 10_000,
  /** The node's memory budget for request bodies and the events parsed from them. */
  httpBodiesBytes: 32 * MiB,
  /** Bodies up to this size never wait for `httpBodiesBytes`. */
  httpSmallBodyBytes: 32 * KiB,
  /** The number of bodies, of any size, that may exceed `httpBodiesBytes` at once. */
  httpOverdrafts: 3,
  /** Default and maximum number of events per page. */
  httpPageEvents: 100,
  httpPageEventsMax: 1000,
  /** The namespaces that are counted in one branch of the namespace tree. */
  namespaceTreeScan: 250_000,
  /** How long /v1/cluster/activity waits for a member, and how many unavailable streams it names. */
  activityTimeoutMs: 2000,
  activityStreamNames: 10,
} as const;
