import { Wakeup } from '../../async/index.ts';
import { type FlotillaError, toFlotillaError } from '../../base/index.ts';
import type { ClientClock } from '../connection/clock.ts';
import type { ConsumerSession, Failures } from './consumer-session.ts';
import type { Delivered } from './delivery.ts';
import { isLeaderLost, Job } from './job.ts';

/** A session usually ends right after its leader has failed an answer. If it does not, the worker ends it. */
const SESSION_END_MS = 250;

export interface LongJobOwner {
  readonly clock: ClientClock['jobs'];
  readonly maxRunMs: number;
  add(job: LongJob): void;
  checkIfLate(): void;
  /** Call when a job is neither running nor being settled any longer. */
  remove(job: LongJob): void;
  /** Like `remove`, if the handler returned before its answer was confirmed. */
  answered(job: LongJob): void;
  renew(session: ConsumerSession, verb: 'extend', jobs: readonly Job[]): Promise<Failures>;
}

/** A job whose lease is renewed. With a claim, it can move to a later session. Its times are on the owner's clock. */
export class LongJob extends Job {
  /** When the leader may give the job to another worker, unless a renewal is confirmed first. */
  leaseEndsMs: number;
  startedMs = Number.POSITIVE_INFINITY;
  runEndsMs = Number.POSITIVE_INFINITY;
  /** When this process was last able to check the job. */
  checkedMs = Number.POSITIVE_INFINITY;
  /** The time between the last two checks. */
  blockedMs = 0;
  /** Whether the job waits for a response to its answer. */
  isAnswering = false;
  private isRunning = false;
  /** Whether an answer has used {@link send}, which has then repeated it as often as possible. */
  private wasSent = false;
  private readonly owner: LongJobOwner;
  private moved: Wakeup | undefined = undefined;

  constructor(delivered: Delivered, session: ConsumerSession, owner: LongJobOwner, leaseEndsMs: number) {
    super(delivered, session);
    this.owner = owner;
    this.leaseEndsMs = leaseEndsMs;
  }

  /** Whether the job still needs its lease. */
  get isHeld(): boolean {
    return this.lost === undefined && (this.isAnswering || (this.isRunning && this.answer === 'none'));
  }

  get claim(): string | undefined {
    return this.delivered.claim ?? this.session.claims?.get(this.delivered.id);
  }

  override get leaseLeft(): number {
    if (this.delivered.claim === undefined) return 1;
    return Math.max(0, this.leaseEndsMs - this.owner.clock.nowMs()) / this.session.leaseMs;
  }

  override start(nowMs: number): void {
    const { clock, maxRunMs } = this.owner;
    this.isRunning = true;
    this.dueMs = nowMs + maxRunMs;
    this.startedMs = clock.nowMs();
    this.checkedMs = this.startedMs;
    this.runEndsMs = this.startedMs + maxRunMs;
    if (this.delivered.claim === undefined) this.leaseEndsMs = this.startedMs + this.session.leaseMs;
  }

  override continues(): void {
    this.owner.add(this);
    this.owner.checkIfLate();
  }

  override stopEndMs(limitMs: number): number {
    // A job that still has its lease loses it at its timeout.
    if (this.isHeld) return Number.POSITIVE_INFINITY;
    return this.lost === undefined ? this.dueMs : Math.min(this.dueMs, super.stopEndMs(limitMs));
  }

  override finish(): void {
    this.isRunning = false;
    if (this.isHeld) return;
    this.owner.remove(this);
    this.moved?.wake();
  }

  /** Call when a leader has accepted the job's claim. */
  moveTo(session: ConsumerSession, id: number): void {
    this.delivered = { ...this.delivered, id, claim: this.claim ?? '' };
    this.session = session;
    this.moved?.wake();
  }

  override lose(reason: FlotillaError): void {
    super.lose(reason);
    this.moved?.wake();
  }

  /** Without a claim, the job shares the promise of its batch. */
  override acknowledgeBatched(): Promise<Failures> {
    if (this.claim === undefined) return super.acknowledgeBatched();
    this.beginSettlement();
    return this.failuresOf(this.send(() => this.sendAcknowledgement('handled')));
  }

  /** A planned change of leader may have sent the claim while the acknowledgement was in flight. */
  override acknowledgeAgain(failure: FlotillaError): Promise<Failures> | undefined {
    if (this.wasSent || this.lost !== undefined || !this.mayRepeat(failure)) return undefined;
    const failed = this.session;
    const attempt = (): Promise<void> =>
      this.session === failed ? Promise.reject(failure) : this.sendAcknowledgement('handled');
    return this.failuresOf(this.send(attempt));
  }

  override async extend(): Promise<void> {
    if (this.erased !== undefined) throw this.erased;
    if (this.lost !== undefined) throw this.lost;
    const { ackTimeoutMs } = this.session;
    this.runEndsMs = Math.max(this.runEndsMs, this.owner.clock.nowMs() + ackTimeoutMs);
    this.dueMs = Math.max(this.dueMs, performance.now() + ackTimeoutMs);
    await this.untilAnswered(async () => {
      if (!this.isHeld || this.isAnswering) return;
      const [failure] = (await this.owner.renew(this.session, 'extend', [this])).values();
      if (failure !== undefined && this.answer === 'none') throw failure;
    });
  }

  /** A lease that ends because the event loop is blocked is no mere interruption, since it would end again. */
  protected override checkDue(): void {
    const nowMs = this.owner.clock.nowMs();
    const wasBlocked = Math.max(this.blockedMs, nowMs - this.checkedMs) > this.session.leaseMs / 2;
    if (nowMs >= this.runEndsMs) this.overdue = 'timeout';
    else this.overdue = wasBlocked ? 'blocked' : undefined;
  }

  /** An accepted claim proves that the earlier attempts had no effect, so the answer is then sent again. */
  protected override async send<Result>(attempt: () => Promise<Result>): Promise<Result> {
    this.isAnswering = true;
    this.wasSent = true;
    this.owner.add(this);
    try {
      return await this.untilAnswered(attempt);
    } finally {
      this.isAnswering = false;
      this.moved?.wake();
      // A running handler can settle its job again after a rejection.
      if (!this.isRunning) this.owner.answered(this);
    }
  }

  private async failuresOf(acknowledged: Promise<void>): Promise<Failures> {
    try {
      await acknowledged;
      return new Map();
    } catch (error) {
      return new Map([[this.delivered.id, toFlotillaError(error)]]);
    }
  }

  private async untilAnswered<Result>(attempt: () => Promise<Result>): Promise<Result> {
    for (;;) {
      const { session } = this;
      try {
        return await attempt();
      } catch (error) {
        await this.awaitNextSession(session, error);
      }
    }
  }

  private mayRepeat(failure: FlotillaError): boolean {
    const isInterrupted = isLeaderLost(failure) || (failure.code === 'DELIVERY_EXPIRED' && !failure.reason);
    return isInterrupted && this.claim !== undefined;
  }

  /** Throws unless the request can be sent again. */
  private async awaitNextSession(session: ConsumerSession, error: unknown): Promise<void> {
    const failure = toFlotillaError(error);
    if (!this.mayRepeat(failure)) throw error;
    const timer = setTimeout(() => session.restart(), SESSION_END_MS);
    this.moved ??= new Wakeup();
    while (this.session === session && this.isHeld) await this.moved.wait();
    clearTimeout(timer);
    if (this.lost !== undefined) throw failure.uncertain && this.lost.reason !== 'JOB_CANCELLED' ? error : this.lost;
  }
}
