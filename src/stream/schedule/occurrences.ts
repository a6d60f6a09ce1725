import { createRequire } from 'node:module';
import type * as Croner from 'croner';
import { invalidArgument, messageOf } from '../../base/index.ts';
import { TimeZone } from '../../codecs/index.ts';
import { excerpt } from '../../event/index.ts';
import type { Timing } from '../../state-machines/stream/index.ts';
import { requireUnambiguousDays } from './cron-dialects.ts';

const SECOND_MS = 1000;
/** No time zone changes its offset twice within this time, or by more than this. */
const DAY_MS = 86_400_000;

/** The first occurrence of a schedule that starts now. Throws INVALID_ARGUMENT if the timing is invalid. */
export function firstOccurrence(timing: Timing, nowMs: number): number {
  return 'everyMs' in timing ? nowMs + timing.everyMs : new CronTimes(timing).after(nowMs);
}

interface Occurrences {
  readonly occurredMs: number;
  readonly nextMs: number;
}

/** Given an occurrence that is due, returns the latest one up to now and the one after that. */
export function occurrencesAround(timing: Timing, dueMs: number, nowMs: number): Occurrences {
  if ('everyMs' in timing) {
    const occurredMs = nowMs - ((nowMs - dueMs) % timing.everyMs);
    return { occurredMs, nextMs: occurredMs + timing.everyMs };
  }
  const times = new CronTimes(timing);
  const nextMs = times.after(dueMs);
  if (nextMs > nowMs) return { occurredMs: dueMs, nextMs };
  return { occurredMs: firstSecond(dueMs, nowMs, (ms) => times.after(ms) > nowMs), nextMs: times.after(nowMs) };
}

/** Finds the whole second at which a test becomes true. It must be false at `afterMs` and true at `lastMs`. */
function firstSecond(afterMs: number, lastMs: number, test: (ms: number) => boolean): number {
  let low = Math.floor(afterMs / SECOND_MS);
  let high = Math.floor(lastMs / SECOND_MS);
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (test(middle * SECOND_MS)) high = middle;
    else low = middle;
  }
  return high * SECOND_MS;
}

/** Loaded on first use, so that a node without schedules starts faster. */
let croner: typeof Croner | undefined;
const CRON_OPTIONS = { mode: '5-or-6-parts', utcOffset: 0 } as const;

function loadCroner(): typeof Croner {
  croner ??= createRequire(import.meta.url)('croner') as typeof Croner;
  return croner;
}

export function parseCron(cron: string): Croner.CronPattern {
  const { CronPattern } = loadCroner();
  return new CronPattern(cron, undefined, CRON_OPTIONS);
}

/**
 * The library matches local times, as if clocks never changed. Its own rules for changes skip or repeat expressions
 * such as `0 2-6/2 * * *`, and skip a day whose gap ends at midnight.
 */
class CronTimes {
  private readonly text: string;
  private readonly cron: Croner.Cron;
  private readonly zone: TimeZone;
  private readonly isEveryHour: boolean;
  private readonly isEveryMinute: boolean;

  constructor({ cron, timeZone }: Extract<Timing, { cron: string }>) {
    const { Cron } = loadCroner();
    this.text = cron;
    try {
      const { hour, minute } = parseCron(cron);
      this.isEveryHour = hour.every(Boolean);
      this.isEveryMinute = minute.every(Boolean);
      this.cron = new Cron(cron, CRON_OPTIONS);
    } catch (cause) {
      const problem = `${excerpt(cron)} is not a cron expression, such as "30 2 * * *"`;
      throw invalidArgument(`cron: ${problem} (${messageOf(cause)})`, { cause });
    }
    requireUnambiguousDays(cron);
    try {
      this.zone = new TimeZone(timeZone);
    } catch (cause) {
      const problem = `${excerpt(timeZone)} is not a time zone; use a name such as Europe/Berlin or UTC`;
      throw invalidArgument(`timeZone: ${problem}`, { cause });
    }
  }

  after(afterMs: number): number {
    const { zone } = this;
    let fromMs = afterMs;
    let offsetMs = zone.offsetAt(afterMs);
    for (;;) {
      const localMs = this.localAfter(fromMs + offsetMs);
      const candidateMs = localMs - offsetMs;
      const untilMs = Math.min(candidateMs, fromMs + DAY_MS);
      const laterOffsetMs = zone.offsetAt(untilMs);
      if (laterOffsetMs !== offsetMs) {
        const changeMs = firstSecond(fromMs, untilMs, (ms) => zone.offsetAt(ms) === laterOffsetMs);
        const isInGap = localMs < changeMs + laterOffsetMs;
        if (isInGap && !this.isEveryHour) return changeMs;
        [fromMs, offsetMs] = [changeMs - 1, laterOffsetMs];
        continue;
      }
      if (untilMs === candidateMs && (this.isEveryHour || this.isEveryMinute || !this.isRepeated(candidateMs)))
        return candidateMs;
      fromMs = Math.max(untilMs, candidateMs - DAY_MS);
      offsetMs = zone.offsetAt(fromMs);
    }
  }

  /** Whether the clocks show this local time for the second time. */
  private isRepeated(ms: number): boolean {
    const earlierOffsetMs = this.zone.offsetAt(ms - DAY_MS);
    const setBackMs = earlierOffsetMs - this.zone.offsetAt(ms);
    return setBackMs > 0 && this.zone.offsetAt(ms - setBackMs) === earlierOffsetMs;
  }

  private localAfter(localMs: number): number {
    const next = this.cron.nextRun(new Date(localMs - (localMs % SECOND_MS)));
    if (next === null) throw invalidArgument(`cron: ${excerpt(this.text)} never occurs; check its day and month`);
    return next.getTime();
  }
}
