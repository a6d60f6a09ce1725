import {
  FlotillaError,
  formatRateLimit,
  invalidArgument,
  type RateLimit,
  type RecurringPause,
} from '../../base/index.ts';
import { packBody } from '../../codecs/index.ts';
import {
  checkNewEvent,
  checkRecurringName,
  type EventLimits,
  formatEventId,
  type NewEvent,
} from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { RecurringSchedule, Timing } from '../../state-machines/stream/index.ts';
import {
  exceedsRateLimit,
  isMoreFrequent,
  parseRecurringEvent,
  type RecurringDefinition,
  type RecurringTarget,
  type Stream,
} from '../../stream/index.ts';
import { isTaskNamespace, TASKS_ROOT } from '../../tasks/index.ts';
import { isSameAccount } from '../auth/account-ref.ts';
import { appendOrManage } from '../auth/append-or-manage.ts';
import { requireWithin } from '../context/authorize.ts';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { type Receipt, receiptOf } from '../produce/append-admission.ts';
import { versionRefusalOf } from '../produce/label-check.ts';
import { authorizeTaskEvents, checkTaskEvents } from '../produce/task-events.ts';
import { ownerName, RecurringAccess } from './recurring-access.ts';

interface Named {
  readonly stream: string;
  readonly name: string;
}

interface SetRequest extends Named, Omit<RecurringDefinition, 'event'> {
  readonly event: NewEvent | undefined;
  readonly requireVersion?: boolean;
}

/** What only the receiving node knows about the caller. */
interface CallerFacts {
  readonly isDelegated?: boolean | undefined;
  readonly appendLimits?: readonly RateLimit[] | undefined;
}

/** See `SetRecurringResponse` in recurring_service.proto. */
interface SetResult extends RecurringStatus {
  readonly lockedOutOwner?: string | undefined;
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
    this.change = metered(withCallerFacts(dispatcher.register(OPERATIONS.changeRecurring, setter(true))));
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
            const access = new RecurringAccess(context, request.isDelegated);
            const requireControl = async (schedule: RecurringSchedule): Promise<void> => {
              await access.requireControl(schedule);
              if (control !== 'resume' || !isSameAccount(schedule.owner, access.account)) return;
              // A schedule that exceeds a limit on its own is older than that limit.
              const limits = request.appendLimits?.filter((limit) => !exceedsRateLimit([schedule.timing], limit));
              requireWithinLimits(context.stream, schedule, schedule, limits ?? []);
            };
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
  if (
    event.type === 'start' &&
    isTaskNamespace(event.namespace) &&
    event.namespace.includes('/', TASKS_ROOT.length + 1)
  )
    throw invalidArgument('event: starts a run with a fixed id, so only the first occurrence would run; omit the id');
  checkNewEvent(event, limits, 'event');
  if (scope !== undefined) requireWithin(scope, [event.namespace]);
  const { body } = packBody([event]);
  checkTaskEvents(body);
  authorizeTaskEvents(context.caller, context.streamName, body);
  const access = new RecurringAccess(context, isDelegated);
  let lockedOutOwner: string | undefined;
  const after = await stream.recurring.set(
    target,
    { ...request, event },
    {
      findOwner: async (stored, isUnchanged) => {
        const refusal = request.requireVersion && !isUnchanged && versionRefusalOf(event, stream, 'event');
        if (refusal) throw refusal;
        if (keepsOwner) return await access.keptOwner(event.namespace, target.name, stored);
        const owner = await access.ownerAfterSet(event.namespace, stored, isUnchanged);
        // This lookup can fail, so it must precede the commit.
        if (isSecured && stored && (await access.locksOut(stored.owner, owner, event.namespace)))
          lockedOutOwner = ownerName(stored.owner);
        return owner;
      },
      requireRate: (changed, before) => {
        if (!isSameAccount(changed.owner, access.account)) return;
        const isNew = before === undefined || !isSameAccount(before.owner, changed.owner);
        const limits = appendLimits.filter((limit) => isNew || isMoreFrequent(changed.timing, before.timing, limit));
        requireWithinLimits(stream, changed, before, limits);
      },
      staysAnonymous: keepsOwner,
      isSecured,
      reserves: isSecured ? access.reservesFor(event.namespace) : 0,
    },
  );
  return { ...statusOf(stream, after), lockedOutOwner };
}

/** Rate limits do not slow schedules down, so they apply when an account adds one or runs it more often. */
function requireWithinLimits(
  { recurring }: Stream,
  { owner, timing }: { readonly owner: string; readonly timing: Timing },
  replaced: RecurringSchedule | undefined,
  limits: readonly RateLimit[],
): void {
  if (limits.length === 0) return;
  const others = recurring.all.filter(
    (each) => each.name !== replaced?.name && !each.isPaused && isSameAccount(each.owner, owner),
  );
  const exceeded = limits.find((limit) => exceedsRateLimit([timing, ...others.map((each) => each.timing)], limit));
  if (exceeded === undefined) return;
  throw new FlotillaError(
    'LIMIT_REACHED',
    `the caller's recurring schedules would append more than its rate limit ${formatRateLimit(exceeded)}; ` +
      'run them less often, or use an account with a higher limit',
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
