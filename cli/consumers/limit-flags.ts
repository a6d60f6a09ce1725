/** The flags for a consumer group's `rateLimit` and `holdOnPark`. */
import type { Command } from 'commander';
import { COUNT_UNITS, checkedGroupRate, DURATION_UNITS, parseQuantity } from '../../src/base/index.ts';
import type { GroupChanges, GroupRateLimit } from '../../src/client/index.ts';
import type { Settings } from '../io/options.ts';

export const LIMIT_FLAGS = ['rate-limit', 'hold-on-park'];

export function addLimitFlags(command: Command): Command {
  return command
    .option('--rate-limit <rate>', 'maximum deliveries to all consumers, such as 2/s or 100/15m, or none (default)')
    .option('--hold-on-park', "make a key's later events wait until its parked event is replayed or dropped")
    .option('--no-hold-on-park', "continue with a key's later events after parking one (default)");
}

export function readLimitFlags(settings: Settings): Pick<GroupChanges, 'rateLimit' | 'holdOnPark'> {
  return {
    rateLimit: settings.parsed('rate-limit', parseRate),
    holdOnPark: settings.isGiven('hold-on-park') ? settings.flag('hold-on-park') : undefined,
  };
}

export function rateText({ max, perMs }: GroupRateLimit): string {
  return `${max} per ${perMs} ms`;
}

export function parseRate(text: string): GroupRateLimit | null {
  if (text.toLowerCase() === 'none') return null;
  const [, count = '', period = ''] = /^([^/]+)\/([^/]+)$/.exec(text) ?? [];
  const max = parseQuantity(count, COUNT_UNITS);
  const perMs = parseQuantity(/^[a-z]/i.test(period) ? `1${period}` : period, DURATION_UNITS);
  if (max !== undefined && perMs !== undefined) return checkedGroupRate({ max, perMs });
  throw new Error(`${JSON.stringify(text)} is not a rate such as 2/s or 100/15m, or none`);
}
