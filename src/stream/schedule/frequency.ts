import { ignoreFailure, type RateLimit } from '../../base/index.ts';
import type { Timing } from '../../state-machines/stream/index.ts';
import { parseCron } from './occurrences.ts';

/** The runs in the busiest second, minute and hour, and on an average day. */
type Frequency = Readonly<Record<RateLimit['per'] | 'day', number>>;

const PERIODS_PER_DAY = { s: 86_400, m: 1440, h: 24 } as const;

/** Saves parsing all of an account's expressions whenever it sets one. */
const FREQUENCIES = new WeakMap<Timing, Frequency>();

/** Whether one of the timings exceeds the limit at its peak, or all of them together do on average. */
export function exceedsRateLimit(timings: readonly Timing[], { amount, per }: RateLimit): boolean {
  let daily = 0;
  for (const timing of timings) {
    const frequency = FREQUENCIES.getOrInsertComputed(timing, frequencyOf);
    if (frequency[per] > amount) return true;
    daily += frequency.day;
  }
  return Math.floor(daily) > amount * PERIODS_PER_DAY[per];
}

export function isMoreFrequent(timing: Timing, than: Timing, { per }: RateLimit): boolean {
  const one = frequencyOf(timing);
  const other = frequencyOf(than);
  return one[per] > other[per] || one.day > other.day;
}

function frequencyOf(timing: Timing): Frequency {
  if ('everyMs' in timing) {
    const { everyMs } = timing;
    return { s: 1000 / everyMs, m: 60_000 / everyMs, h: 3_600_000 / everyMs, day: 86_400_000 / everyMs };
  }
  try {
    const { second, minute, hour, day, month, dayOfWeek } = parseCron(timing.cron);
    const count = (values: readonly number[]): number => Math.max(1, values.filter(Boolean).length);
    const hourly = count(second) * count(minute);
    // An estimate, which disregards the lengths of months and modifiers such as `#`.
    const shareOfDays = (count(day) / 31) * (count(dayOfWeek) / 7) * (count(month) / 12);
    return { s: 1, m: count(second), h: hourly, day: hourly * count(hour) * shareOfDays };
  } catch (error) {
    // An expression that this node cannot parse does not run.
    return ignoreFailure(error) ?? { s: 0, m: 0, h: 0, day: 0 };
  }
}
