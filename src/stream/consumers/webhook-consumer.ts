import { type ErrorCode, FlotillaError, LIMITS, type Random } from '../../base/index.ts';
import { eventToJson } from '../../codecs/index.ts';
import type { Clock } from '../../raft-group/index.ts';
import {
  type AttemptReport,
  incarnationOfEvent,
  type Lineage,
  type WebhookAttempt,
  type WebhookGroup,
} from '../../state-machines/stream/index.ts';
import type { WebhookRequest, WebhookResponse, WebhookTransport } from '../base/ports.ts';
import type { ConsumerHandle, Delivery, Nack, Settlement } from './base/consumer.ts';
import type { Consumers } from './consumers.ts';

export interface WebhookConsumerOptions {
  /** Constant for the lifetime of this consumer. A change to the consumer group starts a new consumer. */
  readonly group: WebhookGroup;
  readonly lineage: Lineage;
  readonly transport: WebhookTransport;
  readonly clock: Clock;
  readonly random: Random;
}

/** A target that returns this status wants no further deliveries. */
const GONE = 410;

/** Caps the retry delay, because Retry-After can be arbitrarily long. */
const PAUSE_MS_MAX = 24 * 60 * 60 * 1000;

/**
 * Errors that mean another node takes over. In-flight requests are aborted so that they do not overlap with that node's
 * requests.
 */
const LOST: ReadonlySet<ErrorCode> = new Set(['NOT_LEADER', 'SHUTTING_DOWN']);

/** Sends the events of a webhook's consumer group and settles them according to the target's responses. */
export class WebhookConsumer {
  private readonly options: WebhookConsumerOptions;
  private readonly lost = new AbortController();
  private readonly inFlight = new Set<Promise<void>>();
  /** Aborts the open requests, by delivery id. */
  private readonly requests = new Map<number, AbortController>();
  /**
   * Set when a pause is requested, and resolves to whether the pause was committed. Deliveries wait for this promise,
   * and stop if it resolves to true.
   */
  private pausing: Promise<boolean> | undefined;

  constructor(options: WebhookConsumerOptions) {
    this.options = options;
  }

  /**
   * Resolves when the consumer group has stopped on this node and all in-flight deliveries are settled, so that a
   * successor sends no duplicates. Rejects like `Consumers.join`. `isCurrent` reports whether the consumer group was
   * still unchanged when it was joined.
   */
  async run(consumers: Pick<Consumers, 'join'>, isCurrent: () => boolean): Promise<void> {
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    const seat = await consumers.join(this.options.group.name, {
      address: 'webhook',
      deliver: (deliveries) => {
        for (const delivery of deliveries) this.begin(seat, delivery);
        return undefined;
      },
      // The next event is sent at once, and must not overlap with this request.
      cancelled: (id) => this.requests.get(id)?.abort(),
      ended: ({ code }) => {
        if (LOST.has(code)) for (const each of [this.lost, ...this.requests.values()]) each.abort();
        end();
      },
    });
    if (!isCurrent()) {
      void seat.leave();
      return;
    }
    seat.grant(LIMITS.webhookEvents);
    await ended;
    await Promise.all(this.inFlight);
  }

  private begin(seat: ConsumerHandle, delivery: Delivery): void {
    const delivering = this.deliver(seat, delivery);
    this.inFlight.add(delivering);
    void delivering.then(() => this.inFlight.delete(delivering));
  }

  /** Never rejects. */
  private async deliver(seat: ConsumerHandle, { id, attempt: number, event }: Delivery): Promise<void> {
    if ((await this.pausing) === true || this.lost.signal.aborted) return;
    if (seat.eventIdOf(id) === undefined) {
      await this.settle(seat, { acknowledged: [], refused: [{ id, isReleased: true }], extended: [] });
      return seat.grant(1);
    }
    const { webhook } = this.options.group;
    const incarnation = incarnationOfEvent(webhook, event.id.counter, this.options.lineage);
    const request = { webhook, event: eventToJson(event), incarnation };
    const ending = new AbortController();
    this.requests.set(id, ending);
    const outcome = await attemptDelivery(this.options, request, number, ending.signal);
    this.requests.delete(id);
    if (ending.signal.aborted) return seat.grant(1);
    const { storedError = outcome.attempt.error, retryAfterMs = 0 } = outcome;
    const attempt = { ...outcome.attempt, error: storedError };
    const isTaken = attempt.status >= 200 && attempt.status < 300;
    const report: AttemptReport = { attempt, pausedFor: isTaken ? undefined : this.pauseReason(attempt) };
    const settled = this.settle(seat, {
      acknowledged: isTaken ? [id] : [],
      refused: isTaken ? [] : [{ id, ...this.nackFor(attempt, retryAfterMs, report) }],
      extended: [],
      report,
    });
    if (report.pausedFor !== undefined) this.pausing = settled;
    await settled;
    seat.grant(1);
  }

  /**
   * Resolves to whether the settlement was committed. Acknowledgements are retried, so that a failed log write does not
   * cause an accepted event to be sent again.
   */
  private async settle(seat: ConsumerHandle, settlement: Settlement): Promise<boolean> {
    while (!this.lost.signal.aborted) {
      try {
        await seat.settle(settlement);
        return true;
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        if (settlement.refused.length > 0 || error.code === 'DELIVERY_EXPIRED' || LOST.has(error.code)) return false;
        await new Promise<void>((resolve) => this.options.clock.after(LIMITS.webhookRetryMs, resolve));
      }
    }
    return false;
  }

  private pauseReason(attempt: WebhookAttempt): string | undefined {
    const { webhook, settings } = this.options.group;
    if (attempt.status === GONE) return `the target returned ${GONE} Gone for event ${attempt.id}`;
    if (webhook.onUndeliverable === 'park' || attempt.attempt < settings.maxDeliveries) return undefined;
    return `event ${attempt.id} was ${reasonFor(attempt)}`;
  }

  private nackFor(attempt: WebhookAttempt, retryAfterMs: number, { pausedFor }: AttemptReport): Omit<Nack, 'id'> {
    const { group, random } = this.options;
    const { settings } = group;
    if (pausedFor === undefined && attempt.attempt >= settings.maxDeliveries)
      return { parkedFor: reasonFor(attempt), error: outcomeOf(attempt) };
    const backoffMs = Math.min(settings.backoffMaxMs, settings.backoffMs * 2 ** (attempt.attempt - 1));
    // Jitter keeps deliveries that failed together from being retried together.
    const pauseMs = Math.max(retryAfterMs, backoffMs * (0.75 + random() / 2));
    return { retryMs: Math.ceil(Math.min(PAUSE_MS_MAX, pauseMs)), error: outcomeOf(attempt) };
  }
}

/** Sends an event once. Never rejects. */
export async function attemptDelivery(
  { transport, clock }: Pick<WebhookConsumerOptions, 'transport' | 'clock'>,
  request: WebhookRequest,
  attempt: number,
  signal: AbortSignal,
): Promise<{ readonly attempt: WebhookAttempt } & Pick<WebhookResponse, 'storedError' | 'retryAfterMs'>> {
  const atMs = clock.utcMs();
  const beganMs = clock.nowMs();
  const { storedError, retryAfterMs, status, error, answer } = await transport.post(request, signal);
  const tookMs = Math.round(clock.nowMs() - beganMs);
  return { attempt: { id: request.event.id, attempt, atMs, tookMs, status, error, answer }, storedError, retryAfterMs };
}

/**
 * Describes an attempt by its HTTP status only, because callers that may not see the webhook's URL can list its jobs.
 */
function outcomeOf({ status }: WebhookAttempt): string {
  return status === 0 ? 'no response' : `status ${status}`;
}

function reasonFor({ attempt, status, error }: WebhookAttempt): string {
  return `not delivered in ${attempt} attempt${attempt === 1 ? '' : 's'}; last error: ${error || `status ${status}`}`;
}
