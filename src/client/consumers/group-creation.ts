import { FlotillaError } from '../../base/index.ts';
import { orderRulesFromProto, proto } from '../../codecs/index.ts';
import { excerpt, globsOfPatterns, type NamespacePatterns, patternsWithout } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { pause } from '../connection/signals.ts';
import { warnOnce } from '../options/warnings.ts';
import { selectsEvents } from '../read/filter-options.ts';
import type { FollowedDefinitions } from './followed-definitions.ts';
import { type GroupInfo, infoOf, keepsNamespaceOrder } from './group-info.ts';
import { type GroupOptions, holdOf, orderRulesOf, settingsOf, startOf } from './group-options.ts';
import type { OrderKey } from './queue-options.ts';

/** The first and the longest pause of a worker that waits for its consumer group. */
const POLL_MS = 20;
const POLL_MS_MAX = 1000;

export interface GroupTarget {
  readonly context: ClientContext;
  readonly name: string;
  readonly options: GroupOptions;
  /** The ordering keys of a typed client's definitions. */
  readonly entityKeys: readonly OrderKey[] | undefined;
  readonly kinds: FollowedDefinitions | undefined;
}

/** See `CreateGroupRequest` in the protocol. */
interface CreationTerms {
  readonly existingOnly?: boolean;
  readonly provisional?: boolean;
  readonly signal?: AbortSignal | undefined;
}

/** Creates or adapts a consumer group, and warns if the result is not what the caller's options and definitions say. */
export async function createGroup(
  { context, name, options, entityKeys, kinds }: GroupTarget,
  { existingOnly = false, provisional = false, signal }: CreationTerms,
): Promise<GroupInfo> {
  const settings = settingsOf(options, entityKeys);
  const derivedOrderBy = settings.order === 0 || settings.derivedOrder ? orderRulesOf(entityKeys ?? []) : [];
  const request = {
    stream: context.stream,
    name,
    settings,
    start: startOf(options.start, context.incarnation.first),
    growFilter: options.growFilter ?? false,
    derivedOrderBy,
    definitions: kinds?.definitions,
    applySettings: !provisional && options.applySettings === true,
    existingOnly,
    provisional,
    defaultHoldOnPark: holdOf(options.holdOnPark === undefined ? kinds?.ordersByEntity(settings) : undefined),
    expectsDerivedOrder: settings.order === 0 && derivedOrderBy.length > 0,
  };
  if (derivedOrderBy.length > 0) kinds?.requireConsistentOrder(settings.filter);
  if (kinds?.checkNew !== undefined) await kinds.checkNew(signal);
  let response = await sendOrLeaveFilter(context, request, signal);
  if (request.expectsDerivedOrder && keepsNamespaceOrder(response.group?.settings)) {
    // The leader has changed nothing, because only the definitions show whether that order is enough.
    if (kinds?.spansNamespaces([response.group?.settings?.filter, settings.filter])) throw entitiesUnordered(name);
    response = await sendOrLeaveFilter(context, { ...request, expectsDerivedOrder: false }, signal);
  }
  const info = infoOf(response);
  const stored = response.group?.settings;
  const left = request.growFilter && patternsWithout(settings.filter ?? {}, stored?.filter ?? {});
  if (left && response.missedEvent !== '') warnOfLeftFilter(name, left);
  else warnOfMissed(info, response.missedEvent);
  if (derivedOrderBy.length > 0 && stored?.derivedOrder)
    kinds?.checkOrder(name, orderRulesFromProto(stored.orderBy), stored.filter);
  return info;
}

/**
 * Prepares a worker's consumer group. A worker without a filter waits until it exists. A new one would select every
 * event, including the worker's own responses, and one with a misspelled name would keep them from retention.
 */
export async function createOrAwaitGroup(target: GroupTarget, signal: AbortSignal | undefined): Promise<GroupInfo> {
  const { context, name, options } = target;
  const existingOnly = !selectsEvents(options);
  for (let polls = 0; ; polls++) {
    try {
      return await createGroup(target, { existingOnly, signal });
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code === 'CANCELLED' || signal?.aborted) throw error;
      // Until some node has answered, the address may be wrong.
      const isOutage = error.code === 'NO_LEADER' || error.uncertain || (polls > 0 && error.retryable);
      if (existingOnly && error.reason === 'UNKNOWN_GROUP') warnOfMissingGroup(name, context.stream);
      else if (!isOutage) throw error;
    }
    await pause(Math.min(POLL_MS * 2 ** polls, POLL_MS_MAX), [signal, context.closing]);
  }
}

function warnOfMissingGroup(name: string, stream: string): void {
  warnOnce(
    'FLOTILLA_GROUP_MISSING',
    `consumer group "${name}" does not exist in stream "${stream}", so the worker waits for it; to create ` +
      "it instead, pass a filter such as glob: '/orders/*' (-n in the CLI), or glob: '/**/*' for all events",
  );
}

/** Only workers can finish the jobs that keep a filter from widening, so they start with the stored one. */
async function sendOrLeaveFilter(
  context: ClientContext,
  request: proto.CreateGroupRequest & { readonly settings: proto.GroupSettings },
  signal: AbortSignal | undefined,
): Promise<proto.CreateGroupResponse> {
  const send = (each: proto.CreateGroupRequest): Promise<proto.CreateGroupResponse> =>
    callWithRetry(context, proto.GroupServiceDefinition, 'createGroup', each, { signal });
  try {
    return await send(request);
  } catch (error) {
    if (!(error instanceof FlotillaError) || error.reason !== 'FILTER_NOT_WIDENED') throw error;
    warnOnce('FLOTILLA_MISSED_EVENTS', `the stored filter stays until a later create() succeeds: ${error.message}`);
    const settings = { ...request.settings, filter: undefined };
    return await send({ ...request, settings, definitions: undefined });
  }
}

function entitiesUnordered(name: string): FlotillaError {
  return new FlotillaError(
    'ALREADY_EXISTS',
    `consumer group ${name} keeps order per namespace, so the events of one entity can overtake each other; ` +
      "call set({ order: 'entity' }) on it, or pass order: 'namespace'",
  );
}

function warnOfLeftFilter(name: string, patterns: NamespacePatterns): void {
  warnOnce(
    'FLOTILLA_MISSED_EVENTS',
    `consumer group ${name} does not deliver ${excerpt(globsOfPatterns(patterns).join(', '))} yet, because it may ` +
      'have passed such events and remembers too many earlier filters; let it finish its oldest jobs, replay or drop ' +
      'its missed events, and call create() again',
  );
}

function warnOfMissed({ name, missed, missedGlobs }: GroupInfo, missedEvent: string): void {
  if (missed === 0 && missedEvent === '') return;
  const remedy =
    missed === 0
      ? 'to deliver such events, reset the consumer group to a position before them'
      : `it has missed ${missed} of ${excerpt(missedGlobs.join(', '))}: call replayMissed() on it to deliver ` +
        'them, or dropMissed() to do without them';
  const what = missedEvent === '' ? 'some events' : `event ${missedEvent}`;
  warnOnce(
    'FLOTILLA_MISSED_EVENTS',
    `the filter of consumer group ${name} grew after its position had passed ${what}, which it now matches; ${remedy}`,
    `${name} ${missed === 0 ? missedEvent : remedy}`,
  );
}
