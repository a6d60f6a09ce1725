import { formatRateLimit, invalidArgument, type RateLimit, type RecurringPause } from '../../base/index.js';
import type { MissingLabels } from '../../event/index.js';
import {
  checkNewEvent,
  checkRecurringName,
  type EventLimits,
  formatEventId,
  type NewEvent,
} from '../../event/index.js';
import { OPERATIONS } from '../../operations/index.js';
import type { RecurringSchedule } from '../../state-machines/stream/index.js';
import {
  cronWarningOf,
  exceedsRateLimit,
  parseRecurringEvent,
  type RecurringDefinition,
  type RecurringTarget,
  type Stream,
  timingRefusalOf,
} from '../../stream/index.js';
import { isSameAccount } from '../auth/account-ref.js';
import { appendOrManage } from '../auth/append-or-manage.js';
import { requireWithin } from '../context/authorize.js';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.js';
import { type Receipt, receiptOf } from '../produce/append-admission.js';
import { labelCheckFor } from '../produce/label-check.js';
import { ownerName, RecurringAccess } from './recurring-access.js';

interface Named {
  readonly stream: string;
  readonly name: string;
}

interface SetRequest extends Named, Omit<RecurringDefinition, 'event'> {
  readonly event: NewEvent | undefined;
}

/** What only the receiving node knows about the caller. */
interface CallerFacts {
  readonly isDelegated?: boolean | undefined;
  readonly appendLimits?: readonly RateLimit[] | undefined;
}

/** See `SetRecurringResponse` in recurring_service.proto. */
interface SetResult extends RecurringStatus {
  readonly previousTimeZone: string | undefined;
  readonly cronWarning: string | undefined;
  readonly rateWarning: string | undefined;
  readonly lockedOutOwner?: string | undefined;
  readonly missingLabels?: MissingLabels | undefined;
}

type Control = 'pause' | 'resume' | 'delete';

/** See `RecurringSchedule` in recurring_service.proto. */
export interface RecurringStatus extends Omit<RecurringDefinition, 'event'> {
  readonly name: string;
  readonly event: NewEvent | undefined;
  readonly owner: string | undefined;
  readonly pausedReason: RecurringPause | undefined;
  readonly nextRunMs: number | undefined;
  readonly lastRunMs: number | undefined;
  readonly lastEventId: string | undefined;
}

/** Manages recurring schedules. Permissions apply to the namespace of a schedule's event. */
export class RecurringUseCases {
  readonly set: Call<SetRequest, SetResult>;
  /** Like `set`, but keeps the owner. */
  readonly change: Call<SetRequest, SetResult>;
  readonly show: Call<Named, RecurringStatus>;
  readonly list: Call<{ readonly stream: string }, RecurringStatus[]>;
  readonly pause: Call<Named, void>;
  readonly resume: Call<Named, void>;
  readonly delete: Call<Named, void>;
  readonly trigger: Call<Named, Receipt>;

  constructor(dispatcher: Dispatcher, limits: EventLimits, isSecured: boolean) {
    const setter = (keepsOwner: boolean) => (context: StreamContext, request: SetRequest & CallerFacts) =>
      setSchedule(context, request, { limits, isSecured, keepsOwner });
    this.set = metered(withCallerFacts(dispatcher.register(OPERATIONS.setRecurring, setter(false))));
    this.change = metered(dispatcher.register(OPERATIONS.changeRecurring, setter(true)));
    this.show = dispatcher.register(OPERATIONS.getRecurring, (context, request: Named) =>
      statusOf(context.stream, context.stream.recurring.get(targetOf(context, request))),
    );
    this.list = dispatcher.register(OPERATIONS.listRecurring, (context) =>
      context.stream.recurring.all
        .filter(new RecurringAccess(context).isAccessible)
        .map((each) => statusOf(context.stream, each)),
    );
    this.trigger = metered(
      dispatcher.register(OPERATIONS.triggerRecurring, async (context, request: Named) =>
        receiptOf(context.stream, await context.stream.recurring.trigger(targetOf(context, request)), 1, []),
      ),
    );
    const asManager = dispatcher.register(
      OPERATIONS.controlRecurringAsManager,
      (context, request: Named & { readonly control: Control }) =>
        context.stream.recurring[request.control](targetOf(context, request)),
    );
    const register = (control: Control): Call<Named, void> =>
      appendOrManage(
        withCallerFacts(
          dispatcher.register(OPERATIONS[`${control}Recurring`], (context, request: Named & CallerFacts) => {
            const { requireControl } = new RecurringAccess(context, request.isDelegated);
            return context.stream.recurring[control]({ requireControl, ...targetOf(context, request) });
          }),
        ),
        (caller, { stream, name }, signal) => asManager(caller, { stream, name, control }, signal),
      );
    this.pause = register('pause');
    this.resume = register('resume');
    this.delete = register('delete');
  }
}

/** The rate limit of `append` counts events instead of calls. */
function metered<Request, Response>(call: Call<Request, Response>): Call<Request, Response> {
  return async (caller, request, signal) => {
    caller.meter?.events(1);
    return await call(caller, request, signal);
  };
}

function withCallerFacts<Request, Response>(call: Call<Request & CallerFacts, Response>): Call<Request, Response> {
  return (caller, request, signal) =>
    call(caller, { ...request, isDelegated: caller.isDelegated, appendLimits: caller.meter?.appendLimits?.() }, signal);
}

async function setSchedule(
  context: StreamContext,
  request: SetRequest & CallerFacts,
  { limits, isSecured, keepsOwner }: { limits: EventLimits; isSecured: boolean; keepsOwner: boolean },
): Promise<SetResult> {
  const { stream, scope } = context;
  const target = targetOf(context, request);
  const { event, isDelegated, appendLimits = [] } = request;
  if (event === undefined) throw invalidArgument('event: is required');
  if (event.namespace === '') throw invalidArgument('event.namespace: must not be empty');
  checkNewEvent(event, limits, 'event');
  if (scope !== undefined) requireWithin(scope, [event.namespace]);
  const access = new RecurringAccess(context, isDelegated);
  let lockedOutOwner: string | undefined;
  const { before, after } = await stream.recurring.set(
    target,
    { ...request, event },
    {
      findOwner: async (stored, isUnchanged) => {
        if (keepsOwner) return await access.keptOwner(event.namespace, target.name, stored);
        const owner = await access.ownerAfterSet(event.namespace, stored, isUnchanged);
        // This lookup can fail, so it must precede the commit.
        if (isSecured && stored && (await access.locksOut(stored.owner, owner, event.namespace)))
          lockedOutOwner = ownerName(stored.owner);
        return owner;
      },
      staysAnonymous: keepsOwner,
      isSecured,
      reserves: isSecured ? access.reservesFor(event.namespace) : 0,
    },
  );
  return {
    ...statusOf(stream, after),
    previousTimeZone: before && 'timeZone' in before.timing ? before.timing.timeZone : undefined,
    cronWarning: timingRefusalOf(after.timing) ?? cronWarningOf(after.timing),
    rateWarning: rateWarningOf(stream, access.account, appendLimits),
    lockedOutOwner,
    missingLabels: labelCheckFor(context.caller, request.stream, stream)?.(event),
  };
}

function rateWarningOf({ recurring }: Stream, account: string, limits: readonly RateLimit[]): string | undefined {
  if (limits.length === 0) return undefined;
  const owned = recurring.all.filter(({ owner, isPaused }) => !isPaused && isSameAccount(owner, account));
  const timings = owned.map(({ timing }) => timing);
  const exceeded = limits.find((limit) => exceedsRateLimit(timings, limit));
  if (exceeded === undefined) return undefined;
  return (
    `the caller's recurring schedules append more than its rate limit ${formatRateLimit(exceeded)}, ` +
    'which does not slow them down; run them less often, or use an account with a higher limit'
  );
}

function targetOf(context: StreamContext, { name }: Named): RecurringTarget {
  checkRecurringName(name, 'name');
  return { name, isAccessible: new RecurringAccess(context).isAccessible };
}

function statusOf({ recurring }: Stream, schedule: RecurringSchedule): RecurringStatus {
  const { name, timing, event, nextMs, last } = schedule;
  const pausedReason = recurring.pauseOf(schedule);
  return {
    name,
    ...timing,
    event: event && parseRecurringEvent(event),
    owner: ownerName(schedule.owner),
    pausedReason,
    nextRunMs: pausedReason === undefined ? nextMs : undefined,
    lastRunMs: last?.occurredMs,
    lastEventId: last && formatEventId(last.id),
  };
}
