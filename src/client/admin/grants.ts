import type { Action, Permission, Role } from '../../base/index.ts';
import { type GrantLists, grantsFrom } from '../../event/index.ts';
import { optionsCheck } from '../options/option-check.ts';

/** A permission to grant. An omitted key imposes no restriction, and an undefined or empty one is refused. */
export interface Grant extends Partial<Omit<Permission, 'actions'>> {
  readonly actions: readonly (Action | Role)[];
}

const checkSpelling = optionsCheck<Grant>({ actions: 'any', streams: 'any', namespaces: 'any', groups: 'any' });

export function permissionsOf(grants: readonly Grant[]): GrantLists[] {
  if (Array.isArray(grants)) for (const [at, grant] of grants.entries()) checkSpelling(grant, `permissions[${at}]`);
  return grantsFrom(grants);
}
