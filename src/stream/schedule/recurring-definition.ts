import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { newEventFromJson, untimedEventToJson } from '../../codecs/index.ts';
import type { NewEvent } from '../../event/index.ts';
import type { RecurringEvent, RecurringSchedule, Timing } from '../../state-machines/stream/index.ts';
import { timingRefusalOf, withClosedSteps } from './cron-dialects.ts';

export interface RecurringDefinition {
  readonly cron?: string | undefined;
  readonly timeZone?: string | undefined;
  readonly everyMs?: number | undefined;
  readonly event: NewEvent;
}

/** The expression and the time zone are validated when the first occurrence is computed. */
export function timingOf({ cron, timeZone, everyMs }: RecurringDefinition): Timing {
  const { recurringCronLength, recurringEveryMsMin, delayMsMax } = LIMITS;
  if (cron !== undefined) {
    if (everyMs !== undefined) throw invalidArgument('everyMs: cannot be combined with cron');
    const text = cron.length > recurringCronLength ? cron : withClosedSteps(cron.trim().split(/\s+/).join(' '));
    if (text.length > recurringCronLength) throw invalidArgument(`cron: exceeds ${recurringCronLength} characters`);
    return { cron: text, timeZone: timeZone ?? 'UTC' };
  }
  if (everyMs === undefined) throw invalidArgument('cron: specify either cron or everyMs');
  if (timeZone !== undefined) throw invalidArgument('timeZone: applies only to cron, not to a fixed interval');
  if (Number.isInteger(everyMs) && everyMs >= recurringEveryMsMin && everyMs <= delayMsMax) return { everyMs };
  throw invalidArgument(`everyMs: must be from ${recurringEveryMsMin} ms to 100 years, not ${everyMs} ms`);
}

/** Refuses a change that has two plausible meanings. An expression that the schedule already has is not checked. */
export function requireUnambiguous({ timeZone }: RecurringDefinition, timing: Timing, stored?: Timing): void {
  if (!('cron' in timing)) return;
  const before = stored !== undefined && 'cron' in stored ? stored : undefined;
  const problem = timing.cron === before?.cron ? undefined : timingRefusalOf(timing);
  if (problem !== undefined) throw invalidArgument(`cron: ${problem}`);
  if (timeZone !== undefined || before === undefined || /^(etc\/)?(utc|gmt)$/i.test(before.timeZone)) return;
  throw invalidArgument(
    `timeZone: the schedule runs in ${before.timeZone}; specify that zone (--time-zone) to keep it, or UTC to move it`,
  );
}

export function storedEventOf(event: NewEvent): RecurringEvent {
  for (const key of ['deliverAt', 'delayMs', 'occurredAt'] as const)
    if (event[key] !== undefined) throw invalidArgument(`event.${key}: remove it, because the schedule sets the time`);
  const stored = { namespace: event.namespace, json: JSON.stringify(untimedEventToJson(event)) };
  if (bytesOf(stored) <= LIMITS.recurringEventBytes) return stored;
  throw new FlotillaError(
    'MESSAGE_TOO_LARGE',
    `event: a schedule's event is limited to ${LIMITS.recurringEventBytes} bytes of JSON; refer to larger data by id`,
  );
}

export function parseRecurringEvent({ json }: RecurringEvent): NewEvent {
  return newEventFromJson(json, 'event');
}

/** Throws LIMIT_REACHED unless a schedule with this event fits beside the others. Every checkpoint holds them all. */
export function requireRoom(
  all: readonly RecurringSchedule[],
  event: RecurringEvent,
  reserves = 0,
  replaced?: RecurringSchedule,
): void {
  const factor = 1 + reserves * LIMITS.recurringReserveShare;
  const recurringSchedules = LIMITS.recurringSchedules * factor;
  const recurringBytes = LIMITS.recurringBytes * factor;
  // Only growth is refused, because managers may have filled the stream beyond this caller's limits.
  const growth = bytesOf(event) - bytesOf(replaced?.event);
  const fits = growth <= 0 || all.reduce((sum, each) => sum + bytesOf(each.event), growth) <= recurringBytes;
  if (fits && (replaced !== undefined || all.length < recurringSchedules)) return;
  throw new FlotillaError(
    'LIMIT_REACHED',
    `a stream is limited to ${recurringSchedules} recurring schedules with ${recurringBytes} bytes of events; ` +
      "delete some, or let one schedule's handler append the individual jobs",
  );
}

function bytesOf(event: RecurringEvent | undefined): number {
  return Buffer.byteLength(event?.json ?? '');
}
