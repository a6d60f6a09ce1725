import { FIRST_VERSION, VERSION_4, VERSION_5 } from '../../base/index.js';
import type { Accounts } from './accounts.js';

/**
 * The lowest cluster version that enforces every field of these accounts. Backups use it to stop older releases from
 * restoring them, so check every new account or permission field here.
 */
export function versionRequiredByAccounts({ apiKeys, users }: Pick<Accounts, 'apiKeys' | 'users'>): number {
  const permissions = [...apiKeys, ...users].flatMap((account) => account.permissions);
  if (permissions.some(({ actions }) => actions.includes('erase'))) return VERSION_5;
  return permissions.some(({ groups }) => groups !== undefined) ? VERSION_4 : FIRST_VERSION;
}
