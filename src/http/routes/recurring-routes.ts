import { LIMITS } from '../../base/index.ts';
import { newEventFromJson, untimedEventToJson } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { RecurringStatus, Service } from '../../service/index.ts';
import { receiptToJson } from '../events/append.ts';
import { JSON_TYPE } from '../events/json-texts.ts';
import { NEW_UNTIMED_EVENT } from '../openapi/event-json-schema.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json } from '../openapi/response-types.ts';
import type { Schema } from '../openapi/schema.ts';
import { apiRoute, emptyRoute, pathRouteFor } from './api-route.ts';
import type { Route } from './route.ts';
import { linkedPage, nextPath, PAGE_QUERY } from './stream-routes.ts';
import { created } from './typed-response.ts';

const RECURRING = '/v1/streams/{stream}/recurring';
const NAMED = `${RECURRING}/{name}`;

const SCHEDULE = {
  type: 'object',
  properties: {
    cron: { type: 'string', description: 'five fields, or six with leading seconds' },
    timeZone: { type: 'string', description: 'IANA time zone of cron (default: UTC)' },
    everyMs: {
      type: 'integer',
      description: `alternative to cron: an interval of at least ${LIMITS.recurringEveryMsMin} ms`,
    },
    keepOwner: { type: 'boolean', description: 'change an existing schedule without taking it over; needs manage' },
    // The event is parsed from the body's text, which keeps large numbers in its data exact.
    event: { ...NEW_UNTIMED_EVENT, parse: (value: unknown) => value },
  },
  required: ['event'],
  examples: [{ cron: '30 2 * * *', timeZone: 'Europe/Berlin', event: { namespace: '/reports/due' } }],
} as const satisfies Schema;

const LOCKED_OUT =
  'the previous owner can no longer change the schedule; to hand it back, delete it and let that owner set it again; ' +
  'to change a schedule without taking it over, use keepOwner';

const scheduleRoute = pathRouteFor(responses.RECURRING_SCHEDULE, scheduleToJson);

export function recurringRoutes({ recurring }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      RECURRING,
      OPERATIONS.listRecurring,
      { summary: 'List recurring schedules', response: responses.RECURRING_SCHEDULES, query: PAGE_QUERY },
      async ({ caller, names, publicPath, query: text }, query) => {
        const { items, next } = linkedPage(await recurring.list(caller, names), query, nextPath(publicPath, text));
        return { schedules: items.map(scheduleToJson), next };
      },
    ),
    apiRoute(
      'POST',
      NAMED,
      OPERATIONS.setRecurring,
      {
        summary: 'Create or replace a recurring schedule',
        response: responses.RECURRING_SCHEDULE,
        body: { [JSON_TYPE]: SCHEDULE },
      },
      async ({ caller, names, body, warn }) => {
        const { value, text } = await body.jsonWithText(SCHEDULE, 'event');
        const event = newEventFromJson(text ?? JSON.stringify(value.event), 'event');
        const { keepOwner, ...timing } = value;
        const request = { ...names, ...timing, event, requireVersion: event.definedAs === undefined };
        const result = await recurring[keepOwner ? 'change' : 'set'](caller, request);
        if (result.lockedOutOwner !== undefined) warn(LOCKED_OUT);
        return scheduleToJson(result);
      },
    ),
    scheduleRoute(
      'GET',
      NAMED,
      OPERATIONS.getRecurring,
      "Get a recurring schedule's settings and runs",
      recurring.show,
    ),
    emptyRoute('DELETE', NAMED, OPERATIONS.deleteRecurring, 'Delete a recurring schedule', recurring.delete),
    emptyRoute('POST', `${NAMED}/pause`, OPERATIONS.pauseRecurring, 'Pause a recurring schedule', recurring.pause),
    emptyRoute(
      'POST',
      `${NAMED}/resume`,
      OPERATIONS.resumeRecurring,
      'Resume a recurring schedule at its next future occurrence',
      recurring.resume,
    ),
    apiRoute(
      'POST',
      `${NAMED}/trigger`,
      OPERATIONS.triggerRecurring,
      { summary: "Append a recurring schedule's event now", response: responses.RECEIPT },
      async ({ caller, names }) => created(receiptToJson(await recurring.trigger(caller, names))),
    ),
  ];
}

function scheduleToJson(status: RecurringStatus): Json<typeof responses.RECURRING_SCHEDULE> {
  const timeOf = (ms?: number): string | undefined => (ms === undefined ? undefined : new Date(ms).toISOString());
  return declaredFields(responses.RECURRING_SCHEDULE, {
    ...status,
    event: status.event && untimedEventToJson(status.event),
    paused: status.pausedReason !== undefined,
    nextRunAt: timeOf(status.nextRunMs),
    lastRunAt: timeOf(status.lastRunMs),
  });
}
