/** Consumer groups for a caller that may see only some namespaces: it knows of those groups that select no others. */
import { type Caller, FlotillaError } from '../../base/index.js';
import { compileGlob } from '../../event/index.js';
import type { ConsumerGroup } from '../../machine/stream/index.js';
import { type Stream, unknownGroup } from '../../stream/index.js';
import type { FilterTerms } from '../../wire/index.js';
import { isCoveredBy, isPermitted, namespacesFor, type Scope, uncounted } from '../auth/authorize.js';
import { groupOf } from './group-info.js';

export function isVisible({ settings }: Pick<ConsumerGroup, 'settings'>, scope: Scope | undefined): boolean {
  return scope === undefined || selectsWithin(settings.filter, scope);
}

/** A caller's namespaces can differ from one group to the next. */
export function isListedFor(caller: Caller, stream: string, group: Pick<ConsumerGroup, 'name' | 'settings'>): boolean {
  if (!isPermitted(caller, 'read', stream, group.name)) return false;
  return isVisible(group, namespacesFor(uncounted(caller), 'read', stream, group.name));
}

/** Throws NOT_FOUND, in the same words for a group that is not there and for one that the caller may not see. */
export function requireVisible(stream: Stream, name: string, scope: Scope | undefined): void {
  if (!isVisible(groupOf(stream, name), scope)) throw unknownGroup(name);
}

/** The same. Webhooks are for callers that may manage all of the stream, and so are their groups. */
export function requireManageable(stream: Stream, name: string, scope: Scope | undefined): void {
  requireVisible(stream, name, scope);
  if (scope !== undefined && groupOf(stream, name).webhook !== undefined)
    throw new FlotillaError(
      'PERMISSION_DENIED',
      `"${name}" is a webhook, which requires the manage permission on all namespaces`,
    );
}

/** The filter of a group that the caller makes: "everything" is all that it may see. Throws PERMISSION_DENIED. */
export function filterWithin(filter: FilterTerms, scope: Scope | undefined): FilterTerms {
  if (scope === undefined) return filter;
  const isEverything = (filter.globs ?? []).every((glob) => compileGlob(glob).everything);
  const narrowed = isEverything ? { ...filter, globs: scope.globs } : filter;
  if (selectsWithin(narrowed, scope)) return narrowed;
  throw new FlotillaError(
    'PERMISSION_DENIED',
    `settings.filter: the caller may create consumer groups only for ${scope.globs.join(', ')}, ` +
      'and without ignore_case',
  );
}

export function selectsWithin({ globs = [], ignoreCase = false }: FilterTerms, scope: Scope): boolean {
  return !ignoreCase && globs.length > 0 && globs.every((glob) => isCoveredBy(scope, glob));
}
