import { FlotillaError, toFlotillaError } from '../../base/index.ts';
import type { Metadata } from '../options/metadata.ts';
import type { AppendOptions } from '../produce/append-options.ts';
import type { EventInput } from '../produce/event-input.ts';
import type { Receipt } from '../produce/receipt.ts';
import { type ConsumerSession, type Failures, leaseExpired } from './consumer-session.ts';
import type { Delivered, DeliveryActions, Nack } from './delivery.ts';

/** A worker's record of one delivery, from its arrival until its handler returns. */
export class Job implements DeliveryActions {
  delivered: Delivered;
  session: ConsumerSession;
  /** When the leader last confirmed the lease. */
  confirmedMs = 0;
  /** When a running job times out, or a waiting one is released. */
  dueMs = 0;
  private isStartReported = false;
  /** The reason the lease ended, or undefined while it is held. */
  lost: FlotillaError | undefined = undefined;
  /** Set once the event is erased. The lease lasts until the handler returns, which keeps the order of its key. */
  erased: FlotillaError | undefined = undefined;
  /** Set if the handler's time was up, or the event loop had been blocked, when it settled the event or lost it. */
  overdue: 'timeout' | 'blocked' | undefined = undefined;
  /** The argument of a handler that did not return at once. */
  delivery: unknown = undefined;
  /** Whether its timeout has been reported, which a handler that fails later must not repeat. */
  isReported = false;
  /** Whether the last settlement failed because of the leader or the connection. */
  hasLostLeader = false;
  /** Whether the leader has refused a settlement for lack of disk space. */
  lacksSpace = false;
  /** The state of the handler's settlement. */
  answer: 'none' | 'sent' | 'confirmed' = 'none';
  private acknowledged: Promise<unknown> | undefined = undefined;
  private controller: AbortController | undefined = undefined;

  constructor(delivered: Delivered, session: ConsumerSession) {
    this.delivered = delivered;
    this.session = session;
  }

  /** Created on first use, because it costs more than the rest of a delivery. */
  get signal(): AbortSignal {
    this.controller ??= new AbortController();
    const reason = this.erased ?? this.lost;
    if (reason !== undefined) this.controller.abort(reason);
    return this.controller.signal;
  }

  get stream(): string {
    return this.session.stream;
  }

  get isOpen(): boolean {
    return this.lost === undefined && this.answer === 'none';
  }

  /** The part of its lease that is left, from 0 to 1. Only a long job knows that before it starts. */
  get leaseLeft(): number {
    return 1;
  }

  /** Call before the handler. */
  start(nowMs: number): void {
    this.dueMs = nowMs + this.session.ackTimeoutMs;
  }

  /** Call if the handler did not return at once. */
  continues(): void {
    // Only a long job is renewed.
  }

  /** When a stop that waits for handlers gives up on this one, if it gives up on other jobs at `limitMs`. */
  stopEndMs(limitMs: number): number {
    return this.overdue !== undefined && this.lost !== undefined ? 0 : limitMs;
  }

  /** Call when the handler has returned. */
  finish(): void {
    // Only a long job keeps a lease beyond that.
  }

  lose(reason: FlotillaError): void {
    if (this.isOpen) this.checkDue();
    this.lost ??= reason;
    this.controller?.abort(this.lost);
  }

  /** Fails the attempt, which then waits for the consumer group's backoff. */
  timeOut(limitMs: number, remedy: string): void {
    const error = `the handler did not finish within ${limitMs} ms`;
    this.session.refuse(this.delivered.id, { error }).catch(() => undefined);
    this.lose(new FlotillaError('DELIVERY_EXPIRED', `${error}; ${remedy}`));
  }

  erase(): void {
    this.erased ??= new FlotillaError('DELIVERY_EXPIRED', 'the job was erased', { reason: 'JOB_CANCELLED' });
    this.controller?.abort(this.erased);
  }

  /** Must precede the release or decline of a job whose handler has started, or it would not count for a rate limit. */
  reportStart(): void {
    if (!this.isStartReported && this.isOpen) void this.session.answer('extend', this.delivered.id);
    this.isStartReported = true;
  }

  /** Releases the event for redelivery without using up an attempt. */
  release(): void {
    if (this.isOpen) void this.session.answer('release', this.delivered.id);
  }

  /**
   * Gives back an event for which this consumer has no definition, so that another consumer can handle it. Returns
   * undefined if that is not possible.
   */
  decline(reason: string): Promise<unknown> | undefined {
    if (!this.isOpen) return undefined;
    this.answer = 'sent';
    return this.session.decline(this.delivered.id, reason);
  }

  /** Queues the automatic acknowledgement after a handler returns. The leader may defer its commit. */
  acknowledgeBatched(): Promise<Failures> {
    this.beginSettlement();
    return this.session.answer('handled', this.delivered.id);
  }

  /** Sends a failed {@link acknowledgeBatched} again. Returns undefined if that is not possible. */
  acknowledgeAgain(_failure: FlotillaError): Promise<Failures> | undefined {
    return undefined;
  }

  /** Repeated calls share one result. */
  async acknowledge(): Promise<void> {
    await (this.acknowledged ?? this.settle(() => this.sendAcknowledgement('done'), true));
  }

  protected async sendAcknowledgement(verb: 'done' | 'handled'): Promise<void> {
    const { id } = this.delivered;
    const failure = (await this.session.answer(verb, id)).get(id);
    if (failure !== undefined) throw failure;
  }

  async refuse(refusal: Nack): Promise<void> {
    await this.settle(() => this.session.refuse(this.delivered.id, refusal), false);
  }

  async respond(events: readonly EventInput[], options?: AppendOptions, defaults?: Metadata): Promise<Receipt> {
    return await this.settle(() => this.session.respond(this.delivered, events, options, defaults), true);
  }

  async extend(): Promise<void> {
    if (this.erased !== undefined) throw this.erased;
    if (this.lost !== undefined) throw this.lost;
    this.dueMs = performance.now() + this.session.ackTimeoutMs;
    await this.session.extend(this.delivered.id);
  }

  /** Sends a settlement. `attempt` uses the job's current session. */
  protected send<Result>(attempt: () => Promise<Result>): Promise<Result> {
    return attempt();
  }

  protected checkDue(): void {
    this.overdue = performance.now() >= this.dueMs ? 'timeout' : undefined;
  }

  protected beginSettlement(): void {
    this.answer = 'sent';
    this.hasLostLeader = false;
    this.checkDue();
  }

  private settle<Result>(send: () => Promise<Result>, acknowledges: boolean): Promise<Result> {
    if (this.answer !== 'none') throw new FlotillaError('DELIVERY_EXPIRED', 'this delivery is already settled');
    if (this.lost !== undefined) throw this.lost;
    this.beginSettlement();
    const result = this.send(send).then(
      (value) => {
        this.answer = 'confirmed';
        return value;
      },
      (error: unknown) => {
        this.rejected(toFlotillaError(error));
        throw error;
      },
    );
    if (acknowledges) this.acknowledged = result;
    return result;
  }

  /** Handles a failed settlement. Another settlement may be sent, unless the outcome of this one is unknown. */
  rejected(error: FlotillaError): void {
    const { code, reason, uncertain } = error;
    this.hasLostLeader = isLeaderLost(error);
    this.lacksSpace = code === 'DISK_NEARLY_FULL';
    if (uncertain) return;
    if (code === 'DELIVERY_EXPIRED') this.lose(reason === 'JOB_CANCELLED' ? error : leaseExpired());
    this.answer = 'none';
    this.acknowledged = undefined;
  }
}

export function isLeaderLost({ code, uncertain }: FlotillaError): boolean {
  return uncertain || code === 'NOT_LEADER' || code === 'NO_LEADER' || code === 'SHUTTING_DOWN';
}
