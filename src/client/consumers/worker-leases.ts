import { randomBytes } from 'node:crypto';
import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { type ConsumerSession, type Failures, jobCancelled, leaseExpired } from './consumer-session.ts';
import type { Delivered } from './delivery.ts';
import { Job, type LeaseKeeper } from './job.ts';

export interface WorkerLeasesOptions {
  /** Without it, the worker is recorded late: only once a job needs a renewal. */
  readonly maxRunMs: number | undefined;
  /** False if the handler applies `maxRunMs` itself. */
  readonly isTimed: boolean;
  readonly clock: LeaseKeeper['clock'];
  /** Called when a job's answer has an outcome after its handler has returned. */
  readonly onAnswered: () => void;
  readonly onLost: (job: Job) => void;
}

const RENEWALS_PER_LEASE = 10;

/**
 * Renews and claims the leases of a worker. A lease counts from when its last confirmed renewal was sent, so it ends
 * here before it ends on any leader. All jobs share one timer, and short ones end before their first renewal.
 */
export class WorkerLeases implements LeaseKeeper {
  readonly clock: LeaseKeeper['clock'];
  private readonly options: WorkerLeasesOptions;
  private readonly id = randomBytes(16).toString('base64url');
  /** The jobs that have started, and are running or being settled. */
  private readonly jobs = new Set<Job>();
  /** The jobs whose leases end unless the next I/O confirms a renewal. */
  private readonly expiring = new Set<Job>();
  /** The jobs of the last join, in the order of their claims. */
  private claimed: readonly Job[] = [];
  private session: ConsumerSession | undefined;
  /** When the session's last confirmed renewal was sent. */
  private confirmedMs = Number.NEGATIVE_INFINITY;
  private renewedMs = Number.NEGATIVE_INFINITY;
  private hasJoined = false;
  private isStopped = false;
  private timer: { readonly dueMs: number; cancel(): void } | undefined;

  constructor(options: WorkerLeasesOptions) {
    this.options = options;
    this.clock = options.clock;
  }

  get size(): number {
    return this.jobs.size;
  }

  get isAnswering(): boolean {
    return this.held().some(({ isAnswering }) => isAnswering);
  }

  /** The leader that sent a delivery may already be deposed, so the delivery itself renews nothing. */
  create(delivered: Delivered, session: ConsumerSession): Job {
    return new Job(delivered, session, this, this.confirmedMs + session.leaseMs);
  }

  maxRunMsIn(session: ConsumerSession): number {
    return this.options.isTimed ? this.limitMsIn(session) : Number.POSITIVE_INFINITY;
  }

  limitMsIn(session: ConsumerSession | undefined): number {
    return this.options.maxRunMs ?? Math.max(LIMITS.maxRunMs, session?.ackTimeoutMs ?? 0);
  }

  add(job: Job): void {
    this.jobs.add(job);
    this.checkAt(Math.min(job.startedMs + intervalOf(job.session), job.runEndsMs, job.leaseEndsMs));
  }

  /** Call after a handler has run. If it blocked, its next step could do so again before any timer runs. */
  checkIfLate(): void {
    if (this.timer !== undefined && this.timer.dueMs <= this.clock.nowMs()) this.checkNow();
  }

  remove(job: Job): void {
    this.jobs.delete(job);
  }

  answered(job: Job): void {
    this.remove(job);
    this.options.onAnswered();
  }

  /** Call when the join is sent. */
  claim(): Pick<proto.JoinGroup, 'worker' | 'lateWorker'> {
    this.check();
    this.claimed = this.held().filter(({ claim }) => claim !== undefined);
    const worker = { id: this.id, claims: this.claimed.map(({ claim }) => claim ?? '') };
    const isLate = this.options.maxRunMs === undefined;
    return { worker: isLate ? undefined : worker, lateWorker: isLate ? worker : undefined };
  }

  joined(session: ConsumerSession, worker: proto.WorkerJoined | undefined): void {
    const cancelled = new Set(worker?.cancelled);
    for (const [position, job] of this.claimed.entries()) {
      const id = worker?.deliveryIds[position] ?? 0;
      if (id === 0) this.end(job, cancelled.has(position) ? jobCancelled() : leaseExpired());
      else if (job.isHeld) job.moveTo(session, id);
      else void session.answer('release', id);
    }
    this.claimed = [];
    this.session = session;
    this.confirmedMs = Number.NEGATIVE_INFINITY;
    // Any request tells the leader that the refused jobs are aborted.
    if (worker !== undefined || this.hasJoined) session.probe();
    this.hasJoined = true;
    const held = this.held();
    if (held.length > 0) void this.renew(session, 'extend', held);
    this.check();
  }

  closed(): void {
    this.session = undefined;
  }

  stop(reason: FlotillaError): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.lose(reason, () => true);
  }

  lose(reason: FlotillaError, isLost: (job: Job) => boolean): void {
    for (const job of this.jobs) if (job.answer !== 'confirmed' && isLost(job)) job.lose(reason);
  }

  /** Renews the leases of jobs of one session. Never rejects. */
  async renew(session: ConsumerSession, verb: 'hold' | 'extend', jobs: readonly Job[]): Promise<Failures> {
    const sentMs = this.clock.nowMs();
    const { leaseMs } = session;
    const ids = jobs.map(({ delivered }) => delivered.id);
    const isOld = (job: Job): boolean => sentMs >= job.startedMs + intervalOf(session);
    const failures = await session.renew(verb, ids, this.options.maxRunMs === undefined && jobs.some(isOld));
    for (const [position, job] of jobs.entries()) {
      if (failures.has(ids[position] ?? 0)) continue;
      // The acknowledgement timeout may have changed while the renewal was in flight.
      job.leaseEndsMs = sentMs + Math.min(leaseMs, session.leaseMs);
      if (session === this.session) this.confirmedMs = Math.max(this.confirmedMs, sentMs);
    }
    return failures;
  }

  /** For a test cluster. Until every job has a confirmed renewal, no lease is known to last. */
  get skippableUntilMs(): number {
    const held = this.held();
    const isRenewed = ({ startedMs, isOpen }: Job): boolean =>
      isOpen && this.confirmedMs >= Math.max(startedMs, this.renewedMs);
    if (this.session === undefined || !held.every(isRenewed)) return Number.NEGATIVE_INFINITY;
    return Math.min(...held.map(({ runEndsMs }) => runEndsMs));
  }

  /** For a test cluster. Renews the leases once, as if they had been renewed throughout the last `ms`. */
  skipped(ms: number): void {
    for (const job of this.held()) {
      job.leaseEndsMs += ms;
      job.checkedMs += ms;
    }
    this.checkNow();
  }

  private held(): Job[] {
    return [...this.jobs].filter(({ isHeld }) => isHeld);
  }

  private checkNow(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.check();
  }

  private check(): void {
    const nowMs = this.clock.nowMs();
    for (const job of this.held()) {
      if (this.expiring.has(job)) continue;
      job.blockedMs = nowMs - job.checkedMs;
      job.checkedMs = nowMs;
      if (nowMs >= job.leaseEndsMs) this.expire(job);
      else if (job.isOpen && nowMs >= job.runEndsMs) {
        job.timeOut();
        this.options.onLost(job);
      }
    }
    const held = this.held();
    const [first] = held;
    if (first === undefined) return;
    const intervalMs = intervalOf(first.session);
    const oldestMs = Math.min(...held.map(({ startedMs }) => startedMs));
    if (nowMs >= Math.max(this.renewedMs, oldestMs) + intervalMs) {
      this.renewedMs = nowMs;
      if (this.session !== undefined) void this.renew(this.session, 'extend', held);
    }
    const endsMs = held.map((job) => Math.min(job.leaseEndsMs, job.isOpen ? job.runEndsMs : job.leaseEndsMs));
    this.checkAt(Math.min(Math.max(this.renewedMs, oldestMs) + intervalMs, ...endsMs));
  }

  private expire(job: Job): void {
    const { leaseMs } = job.session;
    this.expiring.add(job);
    const end = (): void => {
      this.expiring.delete(job);
      // A handler may have blocked again since the check, and the next confirmation may be unread in turn.
      if (job.isHeld && job.checkedMs >= job.leaseEndsMs) this.end(job, notRenewed(leaseMs, job.blockedMs));
    };
    // Timers run before I/O, so a confirmation that arrived while the event loop was blocked is still unread.
    if (job.blockedMs > 2 * intervalOf(job.session) && job.blockedMs < leaseMs) setImmediate(end);
    else end();
  }

  private end(job: Job, reason: FlotillaError): void {
    job.lose(reason);
    this.options.onLost(job);
  }

  /** The timer is left running when the last job ends, which is cheaper than a new one for each job. */
  private checkAt(dueMs: number): void {
    if (this.isStopped || (this.timer !== undefined && this.timer.dueMs <= dueMs)) return;
    this.timer?.cancel();
    const timer = this.clock.after(Math.max(1, Math.ceil(dueMs - this.clock.nowMs())), () => this.checkNow(), this);
    this.timer = { dueMs, cancel: () => timer.cancel() };
  }
}

function intervalOf({ leaseMs }: ConsumerSession): number {
  return Math.min(leaseMs, LIMITS.workerLeaseMs) / RENEWALS_PER_LEASE;
}

function notRenewed(leaseMs: number, blockedMs: number): FlotillaError {
  const why =
    blockedMs > leaseMs / 2 ? `the event loop was blocked for ${Math.round(blockedMs)} ms` : 'no leader confirmed it';
  return new FlotillaError('DELIVERY_EXPIRED', `the lease was not renewed for ${leaseMs} ms, because ${why}`);
}
