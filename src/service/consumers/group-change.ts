import { isDeepStrictEqual } from 'node:util';
import { originOf } from '../auth/filter-origin.ts';
import { filterToStore, isSameFilter, requireNamespaces } from '../auth/stored-filter.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { requireOriginalTags } from './added-tags.ts';
import {
  changedSettings,
  checkOrder,
  countedInfoOf,
  type GroupInfo,
  type GroupName,
  type NewGroupSettings,
  requireOpenGroup,
} from './group-info.ts';
import { filterWithin, requireAccess } from './group-scope.ts';
import { afterChoosing, withoutDefaultHold } from './unchosen-settings.ts';

/** Names a consumer group whose hold on unfinished jobs may end. */
export interface GroupRelease extends GroupName {
  /** Confirms that retention may delete those jobs. */
  readonly dropUnfinished?: boolean | undefined;
}

/** Absent settings are unchanged. */
export interface GroupChanges extends GroupRelease {
  readonly settings: NewGroupSettings;
  /** Applies {@link requireNamespaces}. It is absent for a starting worker, whose options are its whole filter. */
  readonly guardsNamespaces?: boolean;
}

export async function changeGroup(
  context: StreamContext,
  { name, settings, dropUnfinished, guardsNamespaces }: GroupChanges,
): Promise<GroupInfo> {
  const { stream } = context;
  const scope = requireAccess(stream, name, context);
  const filter = settings.filter && filterWithin(settings.filter, scope);
  const checkNamespaces = (): void => {
    if (!guardsNamespaces || settings.filter === undefined) return;
    const stored = requireOpenGroup(stream, name).settings.filter;
    // The new filter gets the globs of a restricted caller again.
    requireNamespaces(
      settings.filter,
      isDeepStrictEqual(stored.globs, scope?.globs) ? { ...stored, globs: [] } : stored,
    );
  };
  checkNamespaces();
  const marked = filter && (await filterToStore(stream, filter, requireOpenGroup(stream, name).settings.filter, scope));
  if (marked !== undefined) await requireOriginalTags(stream, marked, requireOpenGroup(stream, name));
  if (marked !== undefined && !dropUnfinished)
    await stream.retention.requireNoLoss(name, { action: 'set', filter: marked });
  await stream.consumers.changes.update(name, () => {
    requireAccess(stream, name, context);
    const before = requireOpenGroup(stream, name);
    checkNamespaces();
    const given = withoutDefaultHold(before, settings);
    const wanted = { ...changedSettings(before.settings, { ...given, filter }), ...(marked && { filter: marked }) };
    checkOrder(wanted, before.settings);
    // A restricted caller that resubmits the stored filter does not count as choosing it, so `limitedTo` is unchanged.
    const choosesFilter =
      filter !== undefined && (scope === undefined || !isSameFilter(wanted.filter, before.settings.filter));
    const origin = choosesFilter ? originOf(scope) : before.limitedTo && { limitedTo: before.limitedTo };
    return { settings: wanted, ...origin, ...afterChoosing(before, given) };
  });
  return await countedInfoOf(context, name);
}
