import type { Action, Permission, Role } from '../../base/index.js';
import { emptyListWarning, type GrantLists, grantsFrom } from '../../event/index.js';
import { optionsCheck } from '../options/option-check.js';
import { wasReturned } from '../options/returned-lists.js';
import { warnOfTemplate } from '../options/template-warning.js';
import { warnOnce } from '../options/warnings.js';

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

export function permissionsOf(
  grants: readonly Grant[],
  holder: 'token' | 'account',
  checkGlob?: (glob: string, field: string) => void,
): GrantLists[] {
  if (Array.isArray(grants)) for (const [at, grant] of grants.entries()) checkSpelling(grant, `permissions[${at}]`);
  const permissions = grantsFrom(grants, wasReturned);
  const warning = emptyListWarning(grants, holder, wasReturned);
  if (warning !== undefined) warnOnce('FLOTILLA_EMPTY_PERMISSION', warning);
  for (const [at, { namespaces }] of permissions.entries()) {
    const field = `permissions[${at}].namespaces`;
    for (const glob of namespaces) checkGlob?.(glob, field);
    warnOfTemplate(namespaces, field);
  }
  return permissions;
}
