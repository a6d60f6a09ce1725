/** Creates a consumer group, or adapts an existing one to the release of the worker that is starting. */
import { isDeepStrictEqual } from 'node:util';
import { counter, FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { checkedOrderRules, checkGroupName, checkNewName, formatEventId, type OrderRule } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { ConsumerGroup, GroupSettings } from '../../state-machines/stream/index.ts';
import { type Stream, UnrecordedFilter } from '../../stream/index.ts';
import { taskOfGroup } from '../../tasks/index.ts';
import { grownGroupFilter, isAllowed } from '../auth/filter-growth.ts';
import { originOf, requireAdoptable } from '../auth/filter-origin.ts';
import {
  addedNamespaces,
  filterToStore,
  grownFilter,
  grownToStore,
  requireSameDots,
  storedFilter,
} from '../auth/stored-filter.ts';
import { authorizeCall, uncounted } from '../context/authorize.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { checkDefinitions, findNewKinds, type WorkerDefinitions, withKnown } from '../read/worker-definitions.ts';
import { requireOriginalTags } from './added-tags.ts';
import { derivedRules, textsToRemember } from './derived-order.ts';
import { changeGroup } from './group-change.ts';
import {
  changedSettings,
  checkOrder,
  countedInfoOf,
  type GroupInfo,
  type GroupName,
  type GroupStart,
  groupOf,
  infoOf,
  type NewGroupSettings,
  settingsOf,
  startOf,
} from './group-info.ts';
import { filterWithin, isVisible, requireAccess } from './group-scope.ts';
import { checkQueues } from './queue-settings.ts';
import { afterChoosing, NOTHING_CHOSEN, onlyUnchosen, type Unchosen, withoutDefaultHold } from './unchosen-settings.ts';

export interface NewGroup extends GroupName {
  readonly settings: NewGroupSettings;
  readonly start: GroupStart;
  /** For this field and the following ones, see `CreateGroupRequest` in the protocol. */
  readonly growFilter?: boolean | undefined;
  readonly derivedOrderBy?: readonly OrderRule[] | undefined;
  readonly definitions?: WorkerDefinitions | undefined;
  readonly applySettings?: boolean | undefined;
  readonly existingOnly?: boolean | undefined;
  readonly provisional?: boolean | undefined;
  readonly defaultHoldOnPark?: 'on' | 'off' | undefined;
  readonly expectsDerivedOrder?: boolean | undefined;
}

export interface CreatedGroup extends GroupInfo {
  /** See `CreateGroupResponse` in the protocol. */
  readonly missedEvent: string;
}

/**
 * `create` counts the backlog only if the lag is at most this many events, because every worker calls it at startup.
 */
const COUNTED_AT_CREATION = 2000;

export async function create(context: StreamContext, request: NewGroup): Promise<CreatedGroup> {
  const { name, settings } = request;
  const { stream, scope } = context;
  const filter = filterWithin(settings.filter ?? {}, scope);
  const wanted = settingsOf({ ...settings, filter }, stream.state.groups.get(name)?.settings);
  checkGroupName(name, 'name');
  checkedOrderRules(request.derivedOrderBy ?? []);
  if (request.definitions !== undefined) checkDefinitions(request.definitions);
  if (stream.state.groups.get(name) === undefined && !request.existingOnly) await add(context, request, wanted);
  const found = groupOf(stream, name);
  const what = `consumer group "${found.name}"`;
  const conflict = `${what} already exists with different settings`;
  if (!isVisible(found, scope)) throw new FlotillaError('ALREADY_EXISTS', conflict);
  requireAccess(stream, name, context);
  // Names of consumer groups ignore case, but namespaces do not, so one task would replace the filter of the other.
  if (found.name !== name && settings.filter !== undefined && taskOfGroup(name) !== undefined)
    throw invalidArgument(`name: ${what} belongs to another task; the names of tasks must differ in more than case`);
  if (settings.filter === undefined)
    requireAdoptable(what, { filter: found.settings.filter, ...found }, scope, 'change the filter of the group');
  if (request.expectsDerivedOrder && keepsNamespaceOrder(found))
    return { missedEvent: '', ...infoOf(stream, name, context) };

  const applySettings = request.applySettings && isAllowed(context, 'manage', found.settings.filter, name);
  const scoped = { ...request, settings: { ...settings, filter: settings.filter && filter }, applySettings };
  let given = withPermittedGrowth(context, found, scoped);
  await replaceFilter(context, found, given);
  let missedEvent: string;
  try {
    missedEvent = (await adapt(context, given)) ?? '';
  } catch (error) {
    if (!(error instanceof UnrecordedFilter)) throw error;
    // The worker starts with the stored filter, because only workers can make room in the ledger. It warns.
    const passed = await stream.events.locate(counter(error.counter));
    missedEvent = passed === undefined ? '' : formatEventId(passed.id);
    given = { ...given, settings: { ...given.settings, filter: undefined } };
    if (applySettings) await adapt(context, { ...given, definitions: undefined, derivedOrderBy: undefined });
  }
  requireSameDots(what, settings.filter, groupOf(stream, name).settings.filter);

  const created = infoOf(stream, name, context);
  if (!isVisible(created, scope)) throw new FlotillaError('ALREADY_EXISTS', conflict);
  const requested = expectedSettings(created.settings, given);
  if (JSON.stringify(created.settings) !== JSON.stringify(requested)) {
    if (request.applySettings && !applySettings)
      throw new FlotillaError('PERMISSION_DENIED', `${conflict}, and applySettings requires the manage permission`);
    throw new FlotillaError('ALREADY_EXISTS', `${conflict}${settingsHint(created.settings, requested)}`);
  }
  const skipsCount = created.lag > COUNTED_AT_CREATION && groupOf(stream, name).ledger === undefined;
  return { missedEvent, ...(skipsCount ? created : await countedInfoOf(context, name)) };
}

/** Has no effect if a concurrent call takes the name first. */
async function add({ stream, scope }: StreamContext, request: NewGroup, wanted: GroupSettings): Promise<void> {
  checkNewName(request.name, 'name');
  if (stream.state.groups.size >= LIMITS.consumerGroups)
    throw new FlotillaError(
      'LIMIT_REACHED',
      `the stream has reached its limit of ${LIMITS.consumerGroups} consumer groups; delete one first`,
    );
  const marked = { ...wanted, filter: await filterToStore(stream, wanted.filter, undefined, scope) };
  const settings = changedSettings(marked, { ...withDefaults(request), filter: undefined });
  checkOrder(settings);
  // An existing consumer group ignores `start`, which retention may have removed by now.
  const origin = await startOf(stream, request.start);
  await requireOriginalTags(stream, settings.filter, origin.position);
  await stream.consumers.changes.commit({
    action: 'create',
    name: request.name,
    settings,
    ...origin,
    ...(request.definitions && { known: withKnown(stream, undefined, textsToRemember(request)) }),
    ...originOf(scope),
    ...unchosenAfter(NOTHING_CHOSEN, request, settings),
    grows: request.growFilter ?? false,
  });
}

function hasOrder({ settings }: NewGroup): boolean {
  return settings.order !== undefined || settings.orderBy !== undefined;
}

/** The request's settings, with the caller's defaults for the order and `holdOnPark`. */
function withDefaults(request: NewGroup): NewGroupSettings {
  const { settings, derivedOrderBy = [], defaultHoldOnPark } = request;
  return {
    ...settings,
    ...(!hasOrder(request) && derivedOrderBy.length > 0 && { orderBy: derivedOrderBy, derivedOrder: true }),
    ...(defaultHoldOnPark && { holdOnPark: settings.holdOnPark ?? defaultHoldOnPark === 'on' }),
  };
}

function unchosenAfter(group: Unchosen, { settings, provisional }: NewGroup, { holdOnPark }: GroupSettings): Unchosen {
  return afterChoosing(
    group,
    settings,
    (name) => provisional === true || (name === 'holdOnPark' && holdOnPark === true),
  );
}

function keepsNamespaceOrder({ settings, unchosen = [] }: ConsumerGroup): boolean {
  return settings.order === 'namespace' && settings.orderBy === undefined && !unchosen.includes('order');
}

/** The settings that the request may replace. The filter is not among them. */
function replacementsFor(group: ConsumerGroup, request: NewGroup): NewGroupSettings {
  if (request.provisional) return {};
  // The caller's defaults suit its own ordering keys, but not an order that somebody else has chosen.
  const usesOwnOrder = hasOrder(request) || group.settings.derivedOrder || group.unchosen?.includes('order');
  const unchosen = onlyUnchosen(group, usesOwnOrder ? withDefaults(request) : request.settings);
  const given = Object.entries(request.applySettings ? request.settings : {}).filter(
    ([, value]) => value !== undefined,
  );
  const replacements = withoutDefaultHold(group, { ...unchosen, ...Object.fromEntries(given), filter: undefined });
  // An older instance must not remove the rules that a newer one has added to a derived order.
  const keepsRules = replacements.derivedOrder && group.settings.derivedOrder;
  return keepsRules ? { ...replacements, order: undefined, orderBy: undefined } : replacements;
}

/** With `applySettings`, a filter that does not grow replaces the stored one, with all the checks of such a change. */
async function replaceFilter(context: StreamContext, group: ConsumerGroup, request: NewGroup): Promise<void> {
  const { stream, name, settings } = request;
  const { filter } = settings;
  const stored = group.settings.filter;
  if (!request.applySettings || request.growFilter || filter === undefined) return;
  if (isDeepStrictEqual(storedFilter(filter, stored), stored) && !(filter.skipDotted && stored.guardsDots)) return;
  const operation = OPERATIONS.setGroup;
  const manager = { ...context, operation, scope: authorizeCall(uncounted(context.caller), operation, request) };
  await changeGroup(manager, { stream, name, settings: { ...replacementsFor(group, request), filter } });
}

/**
 * Stores the settings that the request may replace, and adds the namespaces and ordering keys of the caller's new event
 * definitions. It changes nothing if the request conflicts in another way. Returns the id of a newly matching event
 * that the consumer group has missed, if it finds one.
 */
async function adapt(context: StreamContext, request: NewGroup): Promise<string | undefined> {
  const { stream, scope } = context;
  const { consumers } = stream;
  const found = groupOf(stream, request.name);
  const { name, known } = found;
  const { filter } = found.settings;
  const grown = changesFor(stream, found, request)?.settings.filter;
  if (grown === undefined) return undefined;
  const { skipDotted, guardsDots } = await grownToStore(stream, grown, filter, request.settings.filter);
  if (grown !== filter) await requireOriginalTags(stream, grown, found);
  // This search can take a while, so deliveries and other changes continue meanwhile.
  const newKinds = await findNewKinds(stream, { known, filter }, grown, request.definitions);
  if (newKinds !== undefined) {
    const rewoundTo = Math.max(found.start ?? 0, newKinds.first - 1);
    await requireOriginalTags(stream, { ...grown, globs: [], subtrees: [], templates: newKinds.templates }, rewoundTo);
  }
  await consumers.changes.update(name, (group) => {
    // The consumer group may have been recreated in the meantime.
    if (group.webhook !== undefined || !isVisible(group, scope)) return undefined;
    const changes = changesFor(stream, group, withPermittedGrowth(context, group, request));
    if (changes === undefined) return undefined;
    const { skipDotted: _, guardsDots: __, ...terms } = changes.settings.filter;
    const marked = { ...terms, ...(skipDotted && { skipDotted }), ...(guardsDots && { guardsDots }) };
    const settings = grown === filter ? changes.settings : { ...changes.settings, filter: marked };
    const check = settings.orderBy === group.settings.orderBy ? checkQueues : checkOrder;
    check(settings, group.settings);
    return { newKinds, ...changes, settings, ...(group.limitedTo && { limitedTo: group.limitedTo }) };
  });
  const added = addedNamespaces(filter, grown);
  const missed = added && (await consumers.passed.findMissed(groupOf(stream, name), added));
  return missed && formatEventId(missed.id);
}

/** Drops a growing filter that adds nothing. Throws PERMISSION_DENIED if the caller may not add its namespaces. */
function withPermittedGrowth(context: StreamContext, group: ConsumerGroup, request: NewGroup): NewGroup {
  const { settings, growFilter = false } = request;
  if (!growFilter || settings.filter === undefined) return request;
  const grown = grownGroupFilter(context, group, storedFilter(settings.filter, group.settings.filter));
  return grown === group.settings.filter ? { ...request, settings: { ...settings, filter: undefined } } : request;
}

/** Returns undefined if there is nothing to change, or if the result would still not match the request. */
function changesFor(
  stream: Stream,
  group: ConsumerGroup,
  request: NewGroup,
): Pick<ConsumerGroup, 'settings' | 'known' | 'unchosen'> | undefined {
  const { settings, growFilter = false, definitions } = request;
  const stored = changedSettings(group.settings, replacementsFor(group, request));
  const wanted = growFilter && settings.filter ? storedFilter(settings.filter, stored.filter) : undefined;
  const filter = (wanted && grownFilter(group.settings.filter, wanted)) ?? group.settings.filter;
  const rules = stored.derivedOrder && derivedRules({ ...group, settings: stored }, request);
  // If the order cannot change yet, the worker still starts. It warns, and the next one tries again.
  const isPostponed = rules !== undefined && !stream.consumers.plans.canReorder(group, { ...stored, orderBy: rules });
  const orderBy = (isPostponed ? undefined : rules) ?? stored.orderBy;
  const known =
    definitions && !isPostponed ? withKnown(stream, group.known, textsToRemember(request, group)) : group.known;
  const adapted = settingsOf({ ...stored, filter, orderBy }, stored);
  const open = unchosenAfter(group, request, adapted);
  const isSame = isDeepStrictEqual([adapted, open.unchosen], [group.settings, group.unchosen]) && known === group.known;
  if (isSame || !isDeepStrictEqual(adapted, expectedSettings(adapted, request))) return undefined;
  return { settings: adapted, ...open, ...(known && { known }) };
}

/**
 * Returns the settings that a request expects. The stored value is used for an omitted setting, for a derived order,
 * and for a growing filter that the stored filter already covers.
 */
function expectedSettings(stored: GroupSettings, { settings, growFilter = false }: NewGroup): GroupSettings {
  const hasDerivedOrder = settings.derivedOrder && stored.derivedOrder;
  const order = hasDerivedOrder && { order: undefined, orderBy: undefined };
  const hold = settings.order === 'none' && { holdOnPark: false };
  const requested = changedSettings(stored, { ...settings, ...order, ...hold });
  const isCovered = growFilter && grownFilter(stored.filter, requested.filter) === stored.filter;
  return isCovered ? { ...requested, filter: stored.filter } : requested;
}

function settingsHint(stored: GroupSettings, requested: GroupSettings): string {
  const names = Object.keys({ ...stored, ...requested }).filter(
    (name) => name !== 'derivedOrder' && !isDeepStrictEqual(Reflect.get(requested, name), Reflect.get(stored, name)),
  );
  const how = 'change them with applySettings, group.set() or "flotilla group set"';
  return ` (${names.join(', ') || 'order'}); omit them, or ${how}`;
}
