import { randomBytes } from 'node:crypto';
import { FlotillaError, LIMITS } from '../../base/index.js';
import type { proto } from '../../codecs/index.js';
import type { JobClock } from '../../grpc-transport/index.js';
import { type ConsumerSession, connectionLost, type Failures, jobCancelled, leaseExpired } from './consumer-session.js';
import type { Delivered } from './delivery.js';
import type { Job } from './job.js';
import { LongJob, type LongJobOwner } from './long-job.js';

export interface LongJobsOptions {
  readonly maxRunMs: number;
  readonly clock: JobClock | undefined;
  /** Called when a job is neither running nor being settled any longer. */
  readonly onRemoved: () => void;
}

const RENEWALS_PER_LEASE = 10;

const REAL_CLOCK: JobClock = {
  nowMs: () => performance.now(),
  after: (delayMs, run) => {
    const timer = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
};

/**
 * Renews and claims the leases of a worker with `maxRunMs`. A lease counts from when its last confirmed renewal was
 * sent, so it ends here before it ends on any leader.
 */
export class LongJobs implements LongJobOwner {
  readonly clock: JobClock;
  readonly maxRunMs: number;
  private readonly onRemoved: () => void;
  private readonly id = randomBytes(16).toString('base64url');
  /** The jobs that have started, and are running or being settled. */
  private readonly jobs = new Set<LongJob>();
  /** The jobs of the last join, in the order of their claims. */
  private claimed: readonly LongJob[] = [];
  private session: ConsumerSession | undefined;
  /** When the session's last confirmed renewal was sent. */
  private confirmedMs = Number.NEGATIVE_INFINITY;
  private renewAtMs = Number.POSITIVE_INFINITY;
  private timer: { readonly dueMs: number; cancel(): void } | undefined;

  constructor(options: LongJobsOptions) {
    this.maxRunMs = options.maxRunMs;
    this.onRemoved = options.onRemoved;
    this.clock = options.clock ?? REAL_CLOCK;
  }

  get size(): number {
    return this.jobs.size;
  }

  /** The leader that sent a delivery may already be deposed, so the delivery itself renews nothing. */
  create(delivered: Delivered, session: ConsumerSession): LongJob {
    const sinceMs = delivered.claim === undefined ? this.clock.nowMs() : this.confirmedMs;
    return new LongJob(delivered, session, this, sinceMs + session.leaseMs);
  }

  add(job: LongJob): void {
    this.jobs.add(job);
    this.renewAtMs = Math.min(this.renewAtMs, this.clock.nowMs() + intervalOf(job.session));
    this.checkAt(Math.min(this.renewAtMs, job.runEndsMs, job.leaseEndsMs));
  }

  remove(job: LongJob): void {
    this.jobs.delete(job);
    if (this.jobs.size === 0) this.stopTimer();
    this.onRemoved();
  }

  /** Call when the join is sent. */
  claim(): proto.JoinWorker {
    this.check();
    this.claimed = this.held().filter(({ delivered }) => delivered.claim !== undefined);
    return { id: this.id, claims: this.claimed.map(({ delivered }) => delivered.claim ?? '') };
  }

  joined(session: ConsumerSession, worker: proto.WorkerJoined | undefined): void {
    const cancelled = new Set(worker?.cancelled);
    for (const [position, job] of this.claimed.entries()) {
      const id = worker?.deliveryIds[position] ?? 0;
      if (id === 0) job.lose(cancelled.has(position) ? jobCancelled() : leaseExpired());
      else if (job.isHeld) job.moveTo(session, id);
      else void session.answer('release', id);
    }
    this.claimed = [];
    this.session = session;
    this.confirmedMs = Number.NEGATIVE_INFINITY;
    // Any request tells the leader that the refused jobs are aborted.
    if (worker !== undefined) session.probe();
    this.renewAtMs = Number.NEGATIVE_INFINITY;
    this.check();
  }

  closed(reason: FlotillaError): void {
    this.session = undefined;
    this.lose(connectionLost(reason), ({ delivered }) => delivered.claim === undefined);
  }

  lose(reason: FlotillaError, isLost: (job: Job) => boolean): void {
    for (const job of this.jobs) if (job.answer !== 'confirmed' && isLost(job)) job.lose(reason);
  }

  /** Renews the leases of jobs of one session. Never rejects. */
  async renew(session: ConsumerSession, verb: 'hold' | 'extend', jobs: readonly Job[]): Promise<Failures> {
    const sentMs = this.clock.nowMs();
    const ids = jobs.map(({ delivered }) => delivered.id);
    const failures = await session.answerAll(verb, ids);
    for (const [position, job] of jobs.entries()) {
      if (failures.has(ids[position] ?? 0) || !(job instanceof LongJob)) continue;
      job.leaseEndsMs = Math.max(job.leaseEndsMs, sentMs + session.leaseMs);
      if (session === this.session) this.confirmedMs = Math.max(this.confirmedMs, sentMs);
    }
    return failures;
  }

  private held(): LongJob[] {
    return [...this.jobs].filter(({ isHeld }) => isHeld);
  }

  private check(): void {
    const { session } = this;
    const nowMs = this.clock.nowMs();
    for (const job of this.held()) {
      if (nowMs >= job.leaseEndsMs) job.lose(notRenewed(job.session.leaseMs));
      else if (job.isOpen && nowMs >= job.runEndsMs) this.timeOut(job);
      job.checkedMs = nowMs;
    }
    const held = this.held();
    const [first] = held;
    if (first === undefined) {
      this.stopTimer();
      return;
    }
    if (nowMs >= this.renewAtMs) {
      this.renewAtMs = nowMs + intervalOf(first.session);
      if (session !== undefined) void this.renew(session, 'extend', held);
    }
    const endsMs = held.map((job) => Math.min(job.leaseEndsMs, job.isOpen ? job.runEndsMs : job.leaseEndsMs));
    this.checkAt(Math.min(this.renewAtMs, ...endsMs));
  }

  private timeOut(job: LongJob): void {
    const error = `the handler did not finish within ${this.maxRunMs} ms`;
    job.lose(new FlotillaError('DELIVERY_EXPIRED', `${error}; raise maxRunMs`));
    job.session.refuse(job.delivered.id, { afterMs: 1, error }).catch(() => undefined);
  }

  private checkAt(dueMs: number): void {
    if (this.timer !== undefined && this.timer.dueMs <= dueMs) return;
    this.timer?.cancel();
    const timer = this.clock.after(Math.max(1, Math.ceil(dueMs - this.clock.nowMs())), () => {
      this.timer = undefined;
      this.check();
    });
    this.timer = { dueMs, cancel: () => timer.cancel() };
  }

  private stopTimer(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.renewAtMs = Number.POSITIVE_INFINITY;
  }
}

function intervalOf({ leaseMs }: ConsumerSession): number {
  return Math.min(leaseMs, LIMITS.workerLeaseMs) / RENEWALS_PER_LEASE;
}

function notRenewed(leaseMs: number): FlotillaError {
  const why = 'no leader could be reached or the event loop was blocked';
  return new FlotillaError('DELIVERY_EXPIRED', `the lease was not renewed for ${leaseMs} ms, because ${why}`);
}
