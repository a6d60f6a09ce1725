/** Limits of webhooks. They are part of `LIMITS`. */
export const WEBHOOK_LIMITS = {
  /** Webhooks per stream. Every checkpoint stores each webhook's recent attempts, with the start of each response. */
  webhooks: 32,
  webhookAttempts: 1000,
  webhookAnswerBytes: 1024,
  webhookErrorLength: 256,
  /** Signing secrets that one webhook may have active at once. */
  webhookSecrets: 5,
  webhookUrlLength: 2048,
  /** The custom headers of a webhook, and the total length of their names and values. */
  webhookHeaders: 32,
  webhookHeaderBytes: 8192,
  /** Events that a webhook sends concurrently, if its ordering allows that. */
  webhookEvents: 16,
  /** Concurrent requests across all webhooks of a node. */
  webhookRequests: 256,
  /** The idle timeout of a connection to a target. Many servers close idle connections after 5 s. */
  webhookIdleMs: 4000,
  webhookRedirects: 5,
  /** The highest rate limit of a webhook: one request per millisecond. */
  webhookPerMinuteMax: 60_000,
  /**
   * The maximum timeout of a webhook request. It must stay below the 30 s for which a client waits for the result of a
   * webhook test.
   */
  webhookTimeoutMsMax: 25_000,
  /** The timeout for the response body, after the target has sent its status. */
  webhookAnswerMs: 1000,
  /** The delay before restarting a webhook that has stopped, or retrying to record a delivery. */
  webhookRetryMs: 200,
  /** Networks that --webhook-allow may list. */
  webhookNetworks: 64,
} as const;
