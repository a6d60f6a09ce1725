import { LIMITS } from '../../base/index.js';

/** How a webhook writes an event: in the JSON form of docs/guides/http.md, or as a CloudEvent. */
export const WEBHOOK_FORMATS = ['json', 'cloudevents'] as const;
export type WebhookFormat = (typeof WEBHOOK_FORMATS)[number];

/** What becomes of an event that was sent in vain as often as it may: it is parked, or the webhook pauses with it. */
export const UNDELIVERABLE = ['park', 'pause'] as const;
export type Undeliverable = (typeof UNDELIVERABLE)[number];

export interface WebhookSecret {
  /** `whsec_` and Base64, as Standard Webhooks has it. */
  readonly secret: string;
  /** Nothing is signed with it from then on, UTC milliseconds; absent: it has no end. */
  readonly untilMs?: number;
}

/** Where the events of a consumer group go by themselves. */
export interface Webhook {
  readonly url: string;
  readonly format: WebhookFormat;
  /** Each request is signed with all of them. The newest is the first. */
  readonly secrets: readonly WebhookSecret[];
  /** An attempt may take so long. */
  readonly timeoutMs: number;
  readonly maxRedirects: number;
  /** Requests, evenly spaced; 0: no limit. */
  readonly maxPerMinute: number;
  readonly onUndeliverable: Undeliverable;
  /** Custom request headers. Their values are secrets. Requires cluster version 4. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Whether `webhook-id` includes the stream's incarnation. Requires cluster version 4. */
  readonly uniqueIds?: boolean;
  /** Why nothing is sent; empty: it is, in … */
  readonly pausedFor: string;
  /** … this incarnation of the stream: what was restored from a backup would send all of it a second time. */
  readonly incarnation: string;
}

/** Why the webhook is paused in this incarnation, or empty if it is active. The result is never stored. */
export function pauseOf(webhook: Pick<Webhook, 'pausedFor' | 'incarnation'>, incarnation: string): string {
  if (webhook.pausedFor !== '' || webhook.incarnation === incarnation) return webhook.pausedFor;
  return 'the stream was restored; resume the webhook if this copy should send';
}

/** One request of a webhook, and what came of it. */
export interface WebhookAttempt {
  /** Of the event. */
  readonly id: string;
  /** 1 for the first. */
  readonly attempt: number;
  /** When it began, UTC milliseconds. */
  readonly atMs: number;
  readonly tookMs: number;
  /** Of HTTP; 0 where there was no answer. */
  readonly status: number;
  /** Why there was none, or not the whole; empty: there was. */
  readonly error: string;
  /** How the answer begins. */
  readonly answer: string;
}

/** What the leader writes down of an attempt. */
export interface AttemptReport {
  readonly attempt: WebhookAttempt;
  /** The webhook pauses from then on, for this reason. */
  readonly pausedFor?: string | undefined;
}

/** The part of a consumer group that a webhook has beside the others. */
export interface WebhookState {
  readonly webhook?: Webhook;
  /** The last ones, in the order in which they were written down. */
  readonly attempts?: readonly WebhookAttempt[];
}

export function afterAttempts(
  { webhook, attempts = [] }: WebhookState,
  reports: readonly AttemptReport[],
): WebhookState {
  if (webhook === undefined || reports.length === 0) return {};
  const pausedFor = reports.find((report) => report.pausedFor !== undefined)?.pausedFor;
  return {
    webhook: pausedFor === undefined ? webhook : { ...webhook, pausedFor },
    attempts: [...attempts, ...reports.map(({ attempt }) => attempt)].slice(-LIMITS.webhookAttempts),
  };
}
