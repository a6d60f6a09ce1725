import { type ActorId, actorId, type Random, seededRandom } from '../../base/index.ts';
import { type Configuration, majorityOf } from '../../raft/index.ts';
import type { ClockChecks } from '../../raft-group/index.ts';
import { pick } from '../draws.ts';
import { AppendTimes, type TrueTime } from '../invariants/index.ts';
import type { EventQueue } from '../runtime/time.ts';
import type { SimulationStats } from '../stats.ts';

const DAY_MS = 24 * 60 * 60 * 1000;
/** The maximum error of a clock that counts as correct. */
const JITTER_MS = 20;

/** Allows for the monotonic clocks of two hosts to drift apart by up to 25%. */
export const SIMULATED_CLOCK_CHECKS: ClockChecks = { pollMs: 600, readingMs: 3000, driftRate: 0.25, toleranceMs: 500 };

/**
 * Injects wall-clock faults. The clocks of some founders, in most runs a minority, jump days ahead or back while their
 * processes run. A faulty host counts as faulty for the whole run, even while its clock is correct, so a recent reading
 * of its clock is never attributed to a correct clock. Uses a separate random stream.
 */
export class ClockFaults implements TrueTime {
  readonly appendTimes = new AppendTimes();
  readonly errorMs = SIMULATED_CLOCK_CHECKS.toleranceMs + 4 * JITTER_MS;
  private readonly random: Random;
  private readonly faultyOffsetsMs = new Map<ActorId, number>();
  private readonly queue: EventQueue;
  private readonly stats: SimulationStats;
  private calm = false;

  constructor(options: {
    readonly seed: number;
    readonly founders: number;
    readonly queue: EventQueue;
    readonly stats: SimulationStats;
  }) {
    this.random = seededRandom((options.seed ^ 0x5eed_c10c) >>> 0);
    this.queue = options.queue;
    this.stats = options.stats;
    const kind = this.random();
    // In some runs, a majority of the clocks may be wrong.
    const max = kind < 0.4 ? options.founders : majorityOf(options.founders) - 1;
    const count = kind < 0.3 ? 0 : 1 + Math.floor(this.random() * max);
    const first = Math.floor(this.random() * options.founders);
    for (let chosen = 0; chosen < count; chosen++)
      this.faultyOffsetsMs.set(actorId(1 + ((first + chosen) % options.founders)), 0);
  }

  begin(): void {
    if (this.faultyOffsetsMs.size > 0) this.act();
  }

  /** Corrects all clocks for the rest of the run. */
  end(): void {
    this.calm = true;
    for (const actor of this.faultyOffsetsMs.keys()) this.faultyOffsetsMs.set(actor, 0);
  }

  nowMs(): number {
    return this.queue.nowMs;
  }

  agedOut(): void {
    this.stats.agedOut++;
  }

  /** The offset of a host's wall clock from true time. Positive means ahead. */
  offsetMs(actor: ActorId): number {
    const jitterMs = ((actor * 7919) % (2 * JITTER_MS)) - JITTER_MS;
    return jitterMs + (this.faultyOffsetsMs.get(actor) ?? 0);
  }

  hasTrustedClocks({ voters, outgoing }: Configuration): boolean {
    const judge = (half: readonly ActorId[]): boolean =>
      half.filter((actor) => this.faultyOffsetsMs.has(actor)).length < majorityOf(half.length);
    return judge(voters) && (outgoing.length === 0 || judge(outgoing));
  }

  /** Drops and delays clock messages like other traffic, without affecting the random choices for that traffic. */
  carry(deliver: () => void): void {
    if (!this.calm && this.random() < 0.05) return;
    const isLate = !this.calm && this.random() < 0.03;
    this.queue.after(isLate ? 20 + this.random() * 1000 : 1 + this.random() * 10, deliver);
  }

  private act(): void {
    if (this.calm) return;
    this.queue.after(200 + this.random() * 3000, () => this.act());
    this.faultyOffsetsMs.set(pick(this.random, this.faultyOffsetsMs.keys()), this.nextOffsetMs());
    this.stats.clocksSet++;
  }

  private nextOffsetMs(): number {
    const kind = this.random();
    if (kind < 0.2) return 0;
    const sign = this.random() < 0.6 ? 1 : -1;
    return Math.floor(sign * (kind < 0.35 ? this.random() * 10_000 : (1 + this.random() * 60) * DAY_MS));
  }
}
