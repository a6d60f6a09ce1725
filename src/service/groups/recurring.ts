import { isDeepStrictEqual } from 'node:util';
import { type Caller, FlotillaError, invalidArgument, knownPermission, type RecurringPause } from '../../base/index.js';
import {
  checkNewEvent,
  checkRecurringName,
  type EventLimits,
  formatEventId,
  type NewEvent,
} from '../../event/index.js';
import type { RecurringSchedule } from '../../machine/stream/index.js';
import { OPERATIONS } from '../../operations/index.js';
import {
  parseRecurringEvent,
  type RecurringDefinition,
  type RecurringTarget,
  type Stream,
} from '../../stream/index.js';
import { accountOf, accountRefOf, findAccount, isSameAccount } from '../auth/account-ref.js';
import { appendOrManage } from '../auth/append-or-manage.js';
import { isPermitted, namespacesFor, requireWithin, uncounted } from '../auth/authorize.js';
import { requireCluster } from '../cluster/members.js';
import { type Receipt, receiptOf } from '../produce/append-admission.js';
import type { Call, Dispatcher, StreamContext } from '../routing/dispatcher.js';

interface Named {
  readonly stream: string;
  readonly name: string;
}

interface SetRequest extends Named, Omit<RecurringDefinition, 'event'> {
  readonly event: NewEvent | undefined;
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
  readonly set: Call<SetRequest, RecurringStatus & { readonly previousTimeZone: string | undefined }>;
  readonly show: Call<Named, RecurringStatus>;
  readonly list: Call<{ readonly stream: string }, RecurringStatus[]>;
  readonly pause: Call<Named, void>;
  readonly resume: Call<Named, void>;
  readonly delete: Call<Named, void>;
  readonly trigger: Call<Named, Receipt>;

  constructor(dispatcher: Dispatcher, limits: EventLimits) {
    this.set = metered(
      dispatcher.register(OPERATIONS.setRecurring, async (context, request: SetRequest) => {
        const { stream, scope } = context;
        const target = targetOf(context, request);
        const { event } = request;
        if (event === undefined) throw invalidArgument('event: is required');
        if (event.namespace === '') throw invalidArgument('event.namespace: must not be empty');
        checkNewEvent(event, limits, 'event');
        if (scope !== undefined) requireWithin(scope, [event.namespace]);
        const findOwner = () => requireLastingPermission(context, event.namespace).then(() => ownerOf(context));
        const previous = stream.recurring.all.find((each) => each.name === target.name && target.isAccessible(each));
        const schedule = await stream.recurring.set(target, { ...request, event }, findOwner);
        const previousTimeZone = previous && 'timeZone' in previous.timing ? previous.timing.timeZone : undefined;
        return { ...statusOf(stream, schedule), previousTimeZone };
      }),
    );
    this.show = dispatcher.register(OPERATIONS.getRecurring, (context, request: Named) =>
      statusOf(context.stream, context.stream.recurring.get(targetOf(context, request))),
    );
    this.list = dispatcher.register(OPERATIONS.listRecurring, (context) =>
      context.stream.recurring.all.filter(accessOf(context)).map((each) => statusOf(context.stream, each)),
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
        dispatcher.register(OPERATIONS[`${control}Recurring`], async (context, request: Named) => {
          const target = targetOf(context, request);
          await requireLastingPermission(context, context.stream.recurring.get(target).event?.namespace);
          await context.stream.recurring[control](target);
        }),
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

function ownerOf({ caller, view }: StreamContext): string {
  return accountRefOf(caller, requireCluster(view()).state);
}

/** A token that was narrowed for a browser must not keep appending after it has expired. */
async function requireLastingPermission(context: StreamContext, namespace = ''): Promise<void> {
  const { caller, view, streamName } = context;
  const owner = ownerOf(context);
  if (accountOf(owner) === undefined) return;
  const mayManage = isPermitted(caller, 'manage', streamName);
  if (mayManage && namespacesFor(uncounted(caller), 'manage', streamName)?.matches(namespace) !== false) return;
  const cluster = requireCluster(view());
  if (findAccount(owner, cluster.state) === undefined) await cluster.group.confirmReadIndex();
  const permissionsOf = (holder?: Pick<Caller, 'permissions'>) => holder?.permissions.map(knownPermission);
  if (isDeepStrictEqual(permissionsOf(caller), permissionsOf(findAccount(owner, cluster.state)))) return;
  throw new FlotillaError(
    'PERMISSION_DENIED',
    'a token with reduced permissions needs manage to change a recurring schedule, which outlives it; use an API key',
  );
}

function accessOf(context: StreamContext): RecurringTarget['isAccessible'] {
  const { scope } = context;
  if (scope === undefined) return () => true;
  return ({ event, owner }) => (event ? scope.matches(event.namespace) : isSameAccount(owner, ownerOf(context)));
}

function targetOf(context: StreamContext, { name }: Named): RecurringTarget {
  checkRecurringName(name, 'name');
  return { name, isAccessible: accessOf(context) };
}

function statusOf({ recurring }: Stream, schedule: RecurringSchedule): RecurringStatus {
  const { name, timing, event, nextMs, last } = schedule;
  const [account, pausedReason] = [accountOf(schedule.owner), recurring.pauseOf(schedule)];
  return {
    name,
    ...timing,
    event: event && parseRecurringEvent(event),
    owner: account && `${account.kind}:${account.name}`,
    pausedReason,
    nextRunMs: pausedReason === undefined ? nextMs : undefined,
    lastRunMs: last?.occurredMs,
    lastEventId: last && formatEventId(last.id),
  };
}
