/** A caller restricted to some namespaces sees only the consumer groups whose filters lie within them. */

import { type Caller, FlotillaError } from '../../base/index.ts';
import type { FilterTerms } from '../../codecs/index.ts';
import type { ConsumerGroup } from '../../state-machines/stream/index.ts';
import { type Stream, unknownGroup } from '../../stream/index.ts';
import { narrowedToScope, selectsWithin } from '../auth/query-scope.ts';
import { actionOf, isPermitted, namespacesFor, type Scope, uncounted } from '../context/authorize.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { groupOf } from './group-info.ts';

export function isVisible({ settings }: Pick<ConsumerGroup, 'settings'>, scope: Scope | undefined): boolean {
  return scope === undefined || selectsWithin(settings.filter, scope);
}

/** A call about one consumer group, which is already authorized for that name. */
export type GroupAccess = Pick<StreamContext, 'operation' | 'caller' | 'scope' | 'streamName'>;

/** Whether the consumer group appears in the caller's listing. The caller's scope can differ for each group. */
export function isListedFor(caller: Caller, stream: string, group: ConsumerGroup): boolean {
  const target = group.webhook === undefined ? group.name : undefined;
  if (!isPermitted(caller, 'read', stream, target)) return false;
  return isVisible(group, namespacesFor(uncounted(caller), 'read', stream, target));
}

/**
 * Returns the caller's namespaces for the group. Throws the same NOT_FOUND for a missing group and for a hidden one.
 *
 * Permissions that name groups do not cover a webhook's group, and managing it requires all namespaces, as in the
 * webhook API. Otherwise this throws PERMISSION_DENIED.
 */
export function requireAccess(stream: Stream, name: string, access: GroupAccess): Scope | undefined {
  const group = groupOf(stream, name);
  if (!isVisible(group, access.scope)) throw unknownGroup(name);
  if (group.webhook === undefined) return access.scope;
  const { caller, streamName } = access;
  const action = actionOf(access.operation);
  if (isPermitted(caller, action, streamName)) {
    const scope = namespacesFor(uncounted(caller), action, streamName);
    if (action === 'manage' ? scope === undefined : isVisible(group, scope)) return scope;
  }
  const needed = action === 'manage' ? 'on all namespaces and ' : '';
  throw new FlotillaError(
    'PERMISSION_DENIED',
    `"${name}" is a webhook, which requires the ${action} permission ${needed}without a limit to consumer groups`,
  );
}

/**
 * Returns the filter for a consumer group that the caller creates. A filter for all namespaces is narrowed to the
 * caller's scope. Throws PERMISSION_DENIED if the filter exceeds that scope.
 */
export function filterWithin(filter: FilterTerms, scope: Scope | undefined): FilterTerms {
  if (scope === undefined) return filter;
  const narrowed = narrowedToScope(filter, scope);
  if (selectsWithin(narrowed, scope)) return narrowed;
  throw new FlotillaError(
    'PERMISSION_DENIED',
    `settings.filter: the caller may create consumer groups only for ${scope.globs.join(', ')}, ` +
      'and without ignore_case',
  );
}
