import { type FlotillaError, toFlotillaError } from '../../base/index.js';
import type { JobClock } from '../../grpc-transport/index.js';
import type { ConsumerSession, Failures } from './consumer-session.js';
import type { Delivered } from './delivery.js';
import { isLeaderLost, Job } from './job.js';

/** A session usually ends right after its leader has failed an answer. If it does not, the worker ends it. */
const SESSION_END_MS = 250;

export interface LongJobOwner {
  readonly clock: JobClock;
  readonly maxRunMs: number;
  add(job: LongJob): void;
  remove(job: LongJob): void;
}

/** A job of a worker with `maxRunMs`. It can move to a later session. Its times are on the owner's clock. */
export class LongJob extends Job {
  /** When the leader may give the job to another worker, unless a renewal is confirmed first. */
  leaseEndsMs: number;
  runEndsMs = Number.POSITIVE_INFINITY;
  /** When this process was last able to check the job. */
  checkedMs = Number.POSITIVE_INFINITY;
  private isRunning = false;
  private isAnswering = false;
  private readonly owner: LongJobOwner;
  private onMoved: () => void = () => undefined;

  constructor(delivered: Delivered, session: ConsumerSession, owner: LongJobOwner, leaseEndsMs: number) {
    super(delivered, session);
    this.owner = owner;
    this.leaseEndsMs = leaseEndsMs;
  }

  /** Whether the job still needs its lease. */
  get isHeld(): boolean {
    return this.lost === undefined && (this.isAnswering || (this.isRunning && this.answer === 'none'));
  }

  override get leaseLeft(): number {
    return Math.max(0, this.leaseEndsMs - this.owner.clock.nowMs()) / this.session.leaseMs;
  }

  override start(nowMs: number): void {
    const { owner } = this;
    this.isRunning = true;
    this.dueMs = nowMs + owner.maxRunMs;
    this.checkedMs = owner.clock.nowMs();
    this.runEndsMs = this.checkedMs + owner.maxRunMs;
    owner.add(this);
  }

  override finish(): void {
    this.isRunning = false;
    if (!this.isHeld) this.owner.remove(this);
  }

  /** Call when a leader has accepted the job's claim. */
  moveTo(session: ConsumerSession, id: number): void {
    this.session = session;
    this.delivered = { ...this.delivered, id };
    this.onMoved();
  }

  override lose(reason: FlotillaError): void {
    super.lose(reason);
    this.onMoved();
  }

  override async acknowledgeBatched(): Promise<Failures> {
    this.beginSettlement();
    try {
      await this.send(() => this.sendAcknowledgement('handled'));
      return new Map();
    } catch (error) {
      return new Map([[this.delivered.id, toFlotillaError(error)]]);
    }
  }

  override async extend(): Promise<void> {
    if (this.erased !== undefined) throw this.erased;
    if (this.lost !== undefined) throw this.lost;
    const { ackTimeoutMs } = this.session;
    this.runEndsMs = Math.max(this.runEndsMs, this.owner.clock.nowMs() + ackTimeoutMs);
    this.dueMs = Math.max(this.dueMs, performance.now() + ackTimeoutMs);
  }

  /** A lease that ends because the event loop is blocked is no mere interruption, since it would end again. */
  protected override checkDue(): void {
    const nowMs = this.owner.clock.nowMs();
    this.isOverdue = nowMs >= this.runEndsMs || nowMs - this.checkedMs > this.session.leaseMs / 2;
  }

  /** An accepted claim proves that the earlier attempts had no effect, so the answer is then sent again. */
  protected override async send<Result>(attempt: () => Promise<Result>): Promise<Result> {
    this.isAnswering = true;
    try {
      for (;;) {
        const { session } = this;
        try {
          return await attempt();
        } catch (error) {
          await this.awaitNextSession(session, error);
        }
      }
    } finally {
      this.isAnswering = false;
      // A running handler can settle its job again after a rejection.
      if (!this.isRunning) this.owner.remove(this);
    }
  }

  /** Throws unless the answer can be sent again. */
  private async awaitNextSession(session: ConsumerSession, error: unknown): Promise<void> {
    const failure = toFlotillaError(error);
    const isInterrupted = isLeaderLost(failure) || (failure.code === 'DELIVERY_EXPIRED' && !failure.reason);
    if (!isInterrupted || this.delivered.claim === undefined) throw error;
    const timer = setTimeout(() => session.restart(), SESSION_END_MS);
    while (this.session === session && this.lost === undefined)
      await new Promise<void>((resolve) => {
        this.onMoved = resolve;
      });
    clearTimeout(timer);
    if (this.lost !== undefined) throw failure.uncertain && this.lost.reason !== 'JOB_CANCELLED' ? error : this.lost;
  }
}
