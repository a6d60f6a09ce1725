/** What webhooks may take: a part of `LIMITS`, for its readers. */
export const WEBHOOK_LIMITS = {
  /** Of a stream: the last attempts of each stand in each checkpoint, with the begin of the answers. */
  webhooks: 32,
  webhookAttempts: 1000,
  webhookAnswerBytes: 1024,
  webhookErrorLength: 256,
  /** Secrets that a webhook signs with at the same time. */
  webhookSecrets: 5,
  webhookUrlLength: 2048,
  /** The custom headers of a webhook, and the total length of their names and values. */
  webhookHeaders: 32,
  webhookHeaderBytes: 8192,
  /** Events that a webhook sends at the same time, where its order allows that. */
  webhookEvents: 16,
  /** Requests of all webhooks of a node that are under way at the same time. */
  webhookRequests: 256,
  /** A connection to a target is kept for so long: many servers close theirs after 5 s. */
  webhookIdleMs: 4000,
  webhookRedirects: 5,
  /** The highest rate limit of a webhook: a request each millisecond. */
  webhookPerMinuteMax: 60_000,
  /** A client waits 30 s for what comes of a test. */
  webhookTimeoutMsMax: 25_000,
  /** Once a target has told its status, the rest of the answer has so long to come. */
  webhookAnswerMs: 1000,
  /** Before a webhook that has ended begins anew, and before what a target took is written down once more. */
  webhookRetryMs: 200,
  /** Networks that --webhook-allow may name. */
  webhookNetworks: 64,
} as const;
