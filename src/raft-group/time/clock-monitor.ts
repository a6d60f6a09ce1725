import { DURATION_UNITS, LIMITS, roundedQuantity } from '../../base/index.ts';
import type { Logger } from '../ports.ts';
import type { GroupTime } from './group-time.ts';
import type { PeerClocks } from './peer-clocks.ts';

/** The time-related part of a Raft group. */
interface Timed {
  readonly time: GroupTime;
  readonly tail: { readonly timeMs: number };
}

interface Finding {
  /** A stable key for the finding, since the numbers in `text` change between checks. */
  readonly subject: string;
  readonly text: string;
}

/** Detects which node's clock is wrong. Logs each problem once, and logs again when the clocks agree. */
export class ClockMonitor {
  private readonly options: {
    readonly clocks: PeerClocks;
    readonly groups: () => Iterable<Timed>;
    readonly logger: Logger | undefined;
  };
  private reported: ReadonlySet<string> = new Set();

  constructor(options: ClockMonitor['options']) {
    this.options = options;
  }

  /** The current problems, one sentence each. */
  get warnings(): string[] {
    return this.findings().map(({ text }) => text);
  }

  /** Logs new problems. Returns whether there is a problem now or was one at the previous check. */
  check(): boolean {
    const { logger } = this.options;
    const findings = this.findings();
    for (const { subject, text } of findings) if (!this.reported.has(subject)) logger?.warn({}, text);
    if (this.reported.size > 0 && findings.length === 0) logger?.info({}, "the members' clocks agree again");
    const isOrWasWrong = findings.length + this.reported.size > 0;
    this.reported = new Set(findings.map(({ subject }) => subject));
    return isOrWasWrong;
  }

  private findings(): Finding[] {
    const findings: Finding[] = [];
    // All Raft groups use the same clocks, so report only the first Raft group that has a problem.
    for (const group of latestByVoters(this.options.groups())) {
      findings.push(...this.findingsOf(group));
      if (findings.length > 0) break;
    }
    const step = this.options.clocks.lastStep;
    if (step !== undefined && step.agoMs < LIMITS.clockTrustMs) {
      const change = `${duration(Math.abs(step.byMs))} ${step.byMs > 0 ? 'ahead' : 'back'}`;
      findings.push({ subject: 'step', text: `this node's clock was set ${change}, ${duration(step.agoMs)} ago` });
    }
    return findings;
  }

  private findingsOf({ time, tail }: Timed): Finding[] {
    const now = time.now();
    if (now === undefined) return [];
    const { verdict, toleranceMs } = time;
    if (verdict.kind === 'off') {
      const text =
        `this node's clock is ${offset(verdict.byMs)} a majority of the members; ` +
        "correct it. As leader, it uses the majority's time for timestamps";
      return [{ subject: 'own', text }];
    }
    const findings = [...this.options.clocks.skewsMs()]
      .filter(([, skewMs]) => Math.abs(skewMs) > toleranceMs)
      .map(([peer, skewMs]) => ({
        subject: `peer ${peer}`,
        text: `the clock of actor ${peer} is ${offset(skewMs)} this node's`,
      }));
    if (verdict.kind === 'divided') {
      const apart = duration(verdict.apartMs);
      const text =
        `the clocks of the reachable members are ${apart} apart, and no majority agrees on a time; ` +
        'log time follows the latest clock, and retention follows the earliest';
      findings.push({ subject: 'divided', text });
    }
    if (tail.timeMs > now.latestMs + toleranceMs) {
      const ahead = offset(tail.timeMs - now.latestMs);
      const text =
        `the stream's time is ${ahead} the members' clocks, ` +
        `which are or were wrong; if this persists, it is reset within ${duration(LIMITS.clockTrustMs)}`;
      findings.push({ subject: 'log time', text });
    }
    return findings;
  }
}

/**
 * For each set of voters, returns the Raft group with the latest log time, because its clock problems include those of
 * the other Raft groups.
 */
function latestByVoters(groups: Iterable<Timed>): Iterable<Timed> {
  const latest = new Map<string, Timed>();
  for (const group of groups) {
    const { voters } = group.time;
    if (group.tail.timeMs > (latest.get(voters)?.tail.timeMs ?? -1)) latest.set(voters, group);
  }
  return latest.values();
}

/** Formats an offset, such as `12.0 s ahead of`. */
function offset(ms: number): string {
  return `${duration(Math.abs(ms))} ${ms > 0 ? 'ahead of' : 'behind'}`;
}

function duration(ms: number): string {
  return roundedQuantity(ms, DURATION_UNITS);
}
