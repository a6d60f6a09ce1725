import { randomBytes } from 'node:crypto';
import { SerialQueue } from '../../../async/index.js';
import { FlotillaError, ignoreFailure, LIMITS, type Term } from '../../../base/index.js';
import type { Clock, Timer } from '../../../raft-group/index.js';
import { type GroupSettings, groupCommand, type RecordedWorker } from '../../../state-machines/stream/index.js';
import type { StreamGroup } from '../../base/stream-group.js';
import type { WorkerJoin } from './consumer.js';

export interface WorkerRecordsOptions {
  readonly group: StreamGroup;
  readonly clock: Clock;
  readonly storeRun?: string | undefined;
  /** The ids of the workers that hold leases in the current runner. */
  readonly holders: () => ReadonlySet<string>;
  /** Called when no worker is awaited any longer. */
  readonly onComplete: () => void;
}

export function workerLeaseMsOf({ ackTimeoutMs }: GroupSettings): number {
  return Math.min(ackTimeoutMs, LIMITS.workerLeaseMs);
}

/**
 * Maintains the replicated list of a consumer group's workers whose leases outlast a leader. A worker is listed from
 * before its first delivery until it has neither a session nor a lease, so only a listed one can be running a job.
 */
export class WorkerRecords {
  private readonly name: string;
  private readonly options: WorkerRecordsOptions;
  /** The workers that may still run the jobs of an earlier runner, each with the time by which it has aborted them. */
  private awaited = new Map<string, number>();
  /** By worker, the number of its sessions, including those that are joining. */
  private readonly sessions = new Map<string, number>();
  private readonly writes = new SerialQueue();
  /** Set while a failed write may still take effect, so that the applied state does not prove a record. */
  private isInDoubt = false;
  private term: Term | undefined;
  private timer: Timer | undefined;
  private isStopped = false;

  constructor(name: string, options: WorkerRecordsOptions) {
    this.name = name;
    this.options = options;
  }

  /** If true, no job may start. It never becomes true while a runner runs. */
  get isIncomplete(): boolean {
    return this.awaited.size > 0;
  }

  isAwaited(id: string): boolean {
    return this.awaited.has(id);
  }

  has({ secret }: RecordedWorker): boolean {
    return this.stored.some((each) => each.secret === secret);
  }

  private get stored(): readonly RecordedWorker[] {
    return this.options.group.state.machine.groups.get(this.name)?.workers ?? [];
  }

  /** Call on an established leader, before it starts a runner. */
  elected(): void {
    const { term } = this.options.group;
    if (term === this.term) return;
    this.term = term;
    this.leasesLost();
  }

  /** Call when the leases in memory are gone. No renewal can be confirmed from then on. */
  leasesLost(): void {
    const { group, clock, storeRun } = this.options;
    // A client of this embedded store has ended with the run that it was in.
    const hasEnded = ({ host }: RecordedWorker): boolean => host?.actor === group.self && host.run !== storeRun;
    const own = this.stored.filter((each) => each.incarnation === group.incarnation && !hasEnded(each));
    this.awaited = new Map(own.map(({ id, leaseMs }) => [id, clock.nowMs() + leaseMs + LIMITS.leaseGraceMs]));
    this.schedule();
  }

  /** Call when a worker has seen which of its claims were accepted, and so has aborted its other jobs. */
  returned(id: string): void {
    if (this.awaited.delete(id) && this.awaited.size === 0) this.options.onComplete();
  }

  /** Resolves when the worker is recorded. Call {@link leave} afterwards, even if this fails. */
  enter({ id, claims, isInProcess }: WorkerJoin, wantedMs: number): Promise<RecordedWorker> {
    // Otherwise the first runner would mistake a new record for one of an earlier term, and wait for its worker.
    if (this.options.group.isEstablishedLeader) this.elected();
    this.sessions.set(id, (this.sessions.get(id) ?? 0) + 1);
    return this.writes.run(async () => {
      const { group, storeRun } = this.options;
      const { incarnation } = group;
      const known = this.stored.find((each) => each.id === id && each.incarnation === incarnation);
      // Until it gets a response, a worker with jobs relies on its earlier lease.
      const leaseMs = claims.length > 0 ? Math.max(wantedMs, known?.leaseMs ?? 0) : wantedMs;
      if (known?.leaseMs === leaseMs && !this.isInDoubt) return known;
      if (known === undefined && this.stored.length >= LIMITS.recordedWorkers) throw tooManyWorkers(this.name);
      const secret = known?.secret ?? randomBytes(16).toString('base64url');
      const host = isInProcess === true && storeRun !== undefined ? { actor: group.self, run: storeRun } : known?.host;
      const added = { id, leaseMs, secret, incarnation, ...(host && { host }) };
      await this.write({ removed: [id], added });
      return added;
    });
  }

  /** Resolves when the record has been removed, unless it is still needed. Never rejects. */
  leave(id: string): Promise<void> {
    const left = (this.sessions.get(id) ?? 0) - 1;
    if (left > 0) this.sessions.set(id, left);
    else this.sessions.delete(id);
    return this.removeUnused();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private async removeUnused(): Promise<void> {
    const remove = async (): Promise<void> => {
      if (!this.isLeading) return;
      const holders = this.options.holders();
      const isUsed = (id: string): boolean => this.sessions.has(id) || this.awaited.has(id) || holders.has(id);
      const removed = this.stored.map(({ id }) => id).filter((id) => !isUsed(id));
      if (removed.length > 0) await this.write({ removed });
    };
    await this.writes.run(remove).catch(ignoreFailure);
    this.schedule();
  }

  private get isLeading(): boolean {
    const { group } = this.options;
    return !this.isStopped && group.role === 'leader' && group.term === this.term;
  }

  private async write(workers: { removed: string[]; added?: RecordedWorker }): Promise<void> {
    const { group } = this.options;
    this.isInDoubt = true;
    await group.execute(groupCommand(group.self, { action: 'set', name: this.name, workers }));
    this.isInDoubt = false;
  }

  /** Polls while a worker is absent, because its leases end without a notice to this class. */
  private schedule(): void {
    const { clock } = this.options;
    this.timer?.cancel();
    if (!this.isLeading) return;
    if (this.awaited.size === 0 && this.stored.every(({ id }) => this.sessions.has(id))) return;
    const dueMs = Math.min(clock.nowMs() + LIMITS.leaseGraceMs, ...this.awaited.values());
    this.timer = clock.after(Math.max(0, Math.ceil(dueMs - clock.nowMs())), () => {
      for (const [id, untilMs] of this.awaited) if (untilMs <= clock.nowMs()) this.returned(id);
      this.schedule();
      void this.removeUnused();
    });
  }
}

function tooManyWorkers(name: string): FlotillaError {
  const limit = `${LIMITS.recordedWorkers} workers with maxRunMs`;
  return new FlotillaError('LIMIT_REACHED', `consumer group "${name}" already has ${limit}; stop some of them first`);
}
