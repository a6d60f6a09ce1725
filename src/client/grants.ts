import type { Action, Permission, Role } from '../base/index.js';
import { type GrantLists, grantsFrom } from '../event/index.js';
import { optionsCheck } from './option-check.js';
import { wasReturned } from './returned-lists.js';
import { warnOnce } from './warnings.js';

/**
 * A permission to grant. An omitted key imposes no restriction, and an undefined or empty one is refused. The exception
 * is a complete {@link Permission}, with both `streams` and `namespaces`, in which an empty list means all.
 */
export interface Grant extends Partial<Omit<Permission, 'actions'>> {
  readonly actions: readonly (Action | Role)[];
}

const checkSpelling = optionsCheck<Grant>(
  { actions: 'any', streams: 'any', namespaces: 'any', groups: 'any' },
  { refused: /(?:)/ },
);

export function permissionsOf(grants: readonly Grant[]): GrantLists[] {
  if (Array.isArray(grants)) for (const [at, grant] of grants.entries()) checkSpelling(grant, `permissions[${at}]`);
  return grantsFrom(grants, wasReturned);
}

/**
 * A complete permission cannot be refused, because it may be a copy of a returned one. But the namespaces of a token
 * are usually computed for each user, so an empty list beside other limits is more likely a mistake.
 */
export function tokenPermissionsOf(grants: readonly Grant[]): GrantLists[] {
  const permissions = permissionsOf(grants);
  for (const [at, { streams = [], namespaces }] of grants.entries())
    if (namespaces?.length === 0 && !wasReturned(namespaces) && (streams.length > 0 || wasReturned(streams)))
      warnOnce(`permissions[${at}].namespaces: is empty, so the token covers all namespaces; omit it if you mean that`);
  return permissions;
}
