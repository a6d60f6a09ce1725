import { FIRST_VERSION, VERSION_4 } from '../record-kinds.js';
import type { Accounts } from './accounts.js';

/**
 * The lowest cluster version that enforces everything in these accounts. A backup uses it to keep them away from older
 * releases, so test for every new field of an account or a permission here.
 */
export function versionRequiredByAccounts({ apiKeys, users }: Pick<Accounts, 'apiKeys' | 'users'>): number {
  const permissions = [...apiKeys, ...users].flatMap((account) => account.permissions);
  return permissions.some(({ groups }) => groups !== undefined) ? VERSION_4 : FIRST_VERSION;
}
