import { FlotillaError, invalidArgument, LIMITS, type RecurringPause } from '../../base/index.ts';
import {
  newEventFromJson,
  newEventFromProto,
  newEventToProto,
  proto,
  type UntimedEventJson,
  untimedEventToJson,
} from '../../codecs/index.ts';
import { checkRecurringName, describeVersions } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { checkText } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { warnOnce } from '../options/warnings.ts';
import { withDefaults } from '../produce/default-metadata.ts';
import { type EventForm, UNTYPED_FORM } from '../produce/event-form.ts';
import { type EventInput, toNewEvent } from '../produce/event-input.ts';
import { type Receipt, receiptFromProto } from '../produce/receipt.ts';
import { listPage, type PageOptions } from './list-page.ts';

const RECURRING = proto.RecurringServiceDefinition;

/** What a recurring schedule appends, and when. Specify either `cron` or `everyMs`. */
export interface RecurringOptions<Input = EventInput> {
  /**
   * Minute, hour, day, month and weekday, such as `30 2 * * *`. A sixth field at the start is the second. Weekday 1 is
   * Monday, and 0 and 7 are Sunday. If five fields restrict both the day and the weekday, either one is enough, unless
   * the weekday starts with `+`, as in `0 9 13 * +FRI`. If clocks go back, `* 1-4 * * *` runs in both repeated hours.
   */
  readonly cron?: string | undefined;
  /** The IANA time zone of `cron`, such as `Europe/Berlin`. Default: `UTC`. */
  readonly timeZone?: string | undefined;
  /** A fixed interval of at least 1,000 ms. The first run is one interval from now. */
  readonly everyMs?: number | undefined;
  readonly event: Input;
  /**
   * Changes an existing schedule without taking it over, so that its application can still set it. The caller also
   * needs `manage`, and the owner must be allowed to append the event.
   */
  readonly keepOwner?: boolean | undefined;
}

/** The settings and the progress of a recurring schedule. */
export interface RecurringInfo extends Omit<RecurringOptions, 'event' | 'keepOwner'> {
  readonly name: string;
  /** The event in its JSON form. Undefined if it was erased. */
  readonly event: UntimedEventJson | undefined;
  /** `key:NAME` or `user:NAME`. Undefined for the cluster key, and without access control. */
  readonly owner: string | undefined;
  readonly paused: boolean;
  readonly pausedReason: RecurringPause | undefined;
  /** Undefined during a pause. */
  readonly nextRunAt: Date | undefined;
  /** The `occurredAt` of the last event, including one from `trigger()`. */
  readonly lastRunAt: Date | undefined;
  readonly lastEventId: string | undefined;
}

/** Every unknown key is refused, because an ignored `tz` or `endDate` would run the job at the wrong times. */
const checkSchedule = optionsCheck<RecurringOptions>(
  { cron: 'string', timeZone: 'string', everyMs: 'any', event: 'any', keepOwner: 'boolean' },
  { echoed: ['name', 'owner', 'pausedReason', 'nextRunAt', 'lastRunAt', 'lastEventId'] },
);

/** A named schedule that appends an event exactly once per occurrence. */
export class RecurringSchedule<Input = EventInput> {
  readonly name: string;
  private readonly context: ClientContext;
  private readonly form: Pick<EventForm<unknown, Input>, 'encode' | 'defaults' | 'skips'>;

  /** @internal Created by FlotillaClient. */
  constructor(context: ClientContext, name: string, form: RecurringSchedule<Input>['form']) {
    checkText(name, 'name');
    checkRecurringName(name, 'name');
    this.context = context;
    this.name = name;
    this.form = form;
  }

  /**
   * Creates or replaces the schedule, and makes the caller its owner. The next run moves only if the timing changes, so
   * an application can call this at every start. If the owner has `manage` and the caller does not, the owner stays,
   * and a change rejects with PERMISSION_DENIED. To change another account's schedule, use `keepOwner`.
   *
   * All callers share the stream's schedule names, and an account's schedules must fit its rate limit. A schedule would
   * outlive a token, so a token needs `manage`, unless it is a user's login token that specifies no permissions. A
   * schedule from before the cluster had a key has no owner to protect it. A typed event keeps the version and tags of
   * the release that set it.
   *
   * @example
   * await client.recurring('nightly').set({ cron: '30 2 * * *', event: { namespace: '/reports/due' } });
   */
  async set(schedule: RecurringOptions<Input>, options: CallOptions = {}): Promise<RecurringInfo> {
    checkSchedule(
      echoesPause(schedule) ? { ...schedule, paused: undefined } : schedule,
      'schedule',
      this.context.stream,
    );
    if (schedule?.event === undefined) throw invalidArgument('event: is required');
    const request = { ...this.named(), ...timingOf(schedule), ...this.encode(schedule.event) };
    const signal = signalOf(options);
    const response = schedule.keepOwner
      ? await callWithRetry(this.context, RECURRING, 'changeRecurring', request, { signal })
      : await callWithRetry(this.context, RECURRING, 'setRecurring', request, { signal });
    warnOfTakeover(request, response);
    return infoOf(response);
  }

  /** Returns the settings and the next and last runs, or rejects with NOT_FOUND. */
  async info(options: CallOptions = {}): Promise<RecurringInfo> {
    const signal = signalOf(options);
    return infoOf(await callWithRetry(this.context, RECURRING, 'getRecurring', this.named(), { signal }));
  }

  /** Stops the schedule until {@link resume}. {@link set} does not end this pause. */
  async pause(options: CallOptions = {}): Promise<void> {
    await callWithRetry(this.context, RECURRING, 'pauseRecurring', this.named(), { signal: signalOf(options) });
  }

  /** Continues with the next future occurrence. Rejects with CONDITION_FAILED if only {@link set} can end the pause. */
  async resume(options: CallOptions = {}): Promise<void> {
    await callWithRetry(this.context, RECURRING, 'resumeRecurring', this.named(), { signal: signalOf(options) });
  }

  /** Appends the event now, even during a pause. The next run does not move. */
  async trigger(options: CallOptions = {}): Promise<Receipt> {
    const signal = signalOf(options);
    const { receipt } = await callWithRetry(this.context, RECURRING, 'triggerRecurring', this.named(), { signal });
    if (receipt === undefined) throw new FlotillaError('INTERNAL', 'the node responded without a receipt');
    return receiptFromProto(receipt);
  }

  /** Deletes the schedule, or rejects with NOT_FOUND. The events that it has appended stay. */
  async delete(options: CallOptions = {}): Promise<void> {
    await callWithRetry(this.context, RECURRING, 'deleteRecurring', this.named(), { signal: signalOf(options) });
  }

  private named(): { readonly stream: string; readonly name: string } {
    return { stream: this.context.stream, name: this.name };
  }

  private encode(input: Input): Pick<proto.SetRecurringRequest, 'event' | 'versions'> {
    const given: Partial<UntimedEventJson> = typeof input === 'object' && input !== null ? input : {};
    const { data, dataBase64, contentType = '' } = given;
    const isDraft =
      'template' in given || 'toJSON' in given || this.form.skips?.({ namespace: String(given.namespace) });
    const isEncoded = !isDraft && typeof data === 'string' && /json|msgpack/i.test(contentType);
    const isTyped = this.form.encode !== UNTYPED_FORM.encode;
    if (isEncoded && isTyped)
      throw invalidArgument(
        'event: is already encoded, as in info(); create it with event(), or use an untyped client',
      );
    const events =
      dataBase64 === undefined || isTyped
        ? this.form.encode([input]).map((each) => toNewEvent(each, 'event'))
        : [newEventFromJson(JSON.stringify(input), 'event')];
    return {
      event: withDefaults(events, this.form.defaults).map(newEventToProto)[0],
      versions: describeVersions(events),
    };
  }
}

/** Whether `paused` is as `info()` returned it. Otherwise it is a request, which `set()` would ignore. */
function echoesPause(schedule: RecurringOptions<unknown>): boolean {
  const { paused, pausedReason, nextRunAt } = (schedule ?? {}) as Partial<RecurringInfo>;
  return (paused ? pausedReason : nextRunAt) !== undefined;
}

/** Refuses the values that the protocol would read as absent. */
function timingOf({ cron, timeZone, everyMs }: RecurringOptions<unknown>) {
  if (cron === '') throw invalidArgument('cron: must not be empty');
  if (timeZone === '') throw invalidArgument('timeZone: must not be empty');
  if (everyMs !== undefined && !(Number.isSafeInteger(everyMs) && everyMs > 0))
    throw invalidArgument(`everyMs: must be a whole number of at least ${LIMITS.recurringEveryMsMin}`);
  return { cron: cron ?? '', timeZone: timeZone ?? '', everyMs: everyMs ?? 0 };
}

export function recurringSchedulesOf(context: ClientContext, options: PageOptions): Promise<RecurringInfo[]> {
  return listPage(options, async (page, callOptions) => {
    const request = { stream: context.stream, ...page };
    const { schedules } = await callWithRetry(context, RECURRING, 'listRecurring', request, callOptions);
    return schedules.map((schedule) => infoOf({ schedule }));
  });
}

function warnOfTakeover(
  { stream, name }: proto.SetRecurringRequest,
  { lockedOutOwner }: Partial<proto.SetRecurringResponse>,
): void {
  if (lockedOutOwner)
    warnOnce(
      'FLOTILLA_SCHEDULE_TAKEN_OVER',
      `${lockedOutOwner} can no longer change the schedule "${name}" in stream ${stream}, so its set() may fail; ` +
        'to hand the schedule back, delete it and let that owner set it again; ' +
        'to change a schedule without taking it over, use --keep-owner (keepOwner)',
    );
}

function infoOf({ schedule }: proto.GetRecurringResponse): RecurringInfo {
  if (schedule === undefined) throw new FlotillaError('INTERNAL', 'the node responded without a schedule');
  const { name, cron, timeZone, everyMs, event, owner, pausedReason, nextRunMs, lastRunMs, lastEventId } = schedule;
  return {
    name,
    ...(cron === '' ? { everyMs } : { cron, timeZone }),
    event: event && untimedEventToJson(newEventFromProto(event, 'event')),
    owner: owner || undefined,
    paused: pausedReason !== '',
    pausedReason: (pausedReason || undefined) as RecurringPause | undefined,
    nextRunAt: nextRunMs === 0 ? undefined : new Date(nextRunMs),
    lastRunAt: lastRunMs === 0 ? undefined : new Date(lastRunMs),
    lastEventId: lastEventId || undefined,
  };
}
