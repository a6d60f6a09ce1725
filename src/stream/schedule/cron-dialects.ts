/** Handles the cron expressions that other schedulers read differently. Their fields are separated by single spaces. */
import { invalidArgument } from '../../base/index.ts';
import { excerpt } from '../../event/index.ts';
import type { Timing } from '../../state-machines/stream/index.ts';

/** The last second, minute, hour, day, month and weekday. */
const LAST_VALUES = [59, 59, 23, 31, 12, 6];
const WEEKDAYS = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'];
/** A list item such as `5/15`, `MAR/3` or `/15`. */
const OPEN_STEP = /(?<=^\+?|,)(\d*|[a-z]{3})\/(\d+)(?=,|$)/gi;

/** Rewrites `5/15` as `5-59/15`, which is the form that is stored and evaluated. */
export function withClosedSteps(cron: string): string {
  const fields = cron.split(' ');
  if (fields.length !== 5 && fields.length !== 6) return cron;
  requireUnambiguousSteps(cron);
  const close = (field: string, at: number): string =>
    field.replace(OPEN_STEP, (_, start: string, step: string) =>
      start === '' ? `*/${step}` : `${start}-${LAST_VALUES.at(at - fields.length)}/${step}`,
    );
  return fields.map(close).join(' ');
}

function requireUnambiguousSteps(cron: string): void {
  const { day, weekday, isEitherEnough } = daysOf(cron);
  // Some schedulers treat a field that matches every value as `*`, so that only the other field counts.
  if (isEitherEnough && (day === '1/1' || /^(0|sun)\/1$/i.test(weekday)))
    throw invalidArgument(`cron: ${excerpt(cron)} is ambiguous; replace the step of 1 with *`);
  for (const [, start = '', step] of weekday.matchAll(OPEN_STEP)) {
    const first = /^\d*$/.test(start) ? Number(start) : WEEKDAYS.indexOf(start.toLowerCase());
    // The week ends on Saturday in some schedulers, and on Sunday in others.
    const reachesSunday = first > 0 && (7 - first) % Number(step) === 0;
    if (reachesSunday || hasQuartzWeekdays(cron))
      throw invalidArgument(`cron: ${excerpt(cron)} is ambiguous; list the weekdays by name, such as MON,WED,FRI`);
  }
}

/** Why an expression is refused unless the schedule already has it. Earlier releases accepted these. */
export function timingRefusalOf(timing: Timing): string | undefined {
  if (!('cron' in timing)) return undefined;
  const fields = timing.cron.split(' ');
  if (fields.length !== 5 && fields.length !== 6) return undefined;
  if ([...fields.slice(0, -3), fields.at(-2)].join().includes('?'))
    return (
      '? belongs only in the day or the weekday, and six fields start with the second; ' +
      'for an expression from Amazon EventBridge, remove the year at its end and write its weekdays as names'
    );
  if (hasQuartzWeekdays(timing.cron))
    return 'weekday 1 is Monday in Spring, but Sunday in Quartz; write the weekdays as names, such as MON-FRI';
  const { hasSeconds, isEitherEnough } = daysOf(timing.cron);
  if (!hasSeconds || !isEitherEnough) return undefined;
  return (
    'Spring requires both the day and the weekday to match, but other schedulers accept either; ' +
    'put + before the weekday to require both, or omit the seconds to accept either'
  );
}

/** Quartz requires seconds and a `?`, and numbers the weekdays from 1 to 7. */
function hasQuartzWeekdays(cron: string): boolean {
  const { hasSeconds, day, weekday } = daysOf(cron);
  const numbers = weekday.match(/(?<=^|[,-])\d+/g)?.map(Number) ?? [];
  return hasSeconds && day === '?' && weekday !== '1-7' && numbers.length > 0 && !numbers.includes(0);
}

/** If one of the two fields starts with `*`, Unix cron requires both to match, whereas the library accepts either. */
export function requireUnambiguousDays(cron: string): void {
  const { day, weekday, isEitherEnough } = daysOf(cron);
  if (isEitherEnough && (day.startsWith('*') || weekday.startsWith('*')))
    throw invalidArgument(
      `cron: ${excerpt(cron)} is ambiguous; put + before the weekday if both it and the day must match, ` +
        'or replace the * in those fields with a range if either is enough',
    );
}

function daysOf(cron: string): { day: string; weekday: string; hasSeconds: boolean; isEitherEnough: boolean } {
  const fields = cron.split(' ');
  const [day = '*', , weekday = '*'] = fields.slice(-3);
  const isEitherEnough = !weekday.startsWith('+') && [day, weekday].every((field) => field !== '*' && field !== '?');
  return { day, weekday, hasSeconds: fields.length === 6, isEitherEnough };
}
