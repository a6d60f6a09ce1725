/** Idempotency keys belong to an account's name, which callers with different namespaces can share. */
import { type Caller, FlotillaError } from '../../base/index.ts';
import { type Accounts, accountNamed } from '../../state-machines/cluster/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import type { Stream } from '../../stream/index.ts';
import { accountOf, accountRefOf } from '../auth/account-ref.ts';
import { isWithin } from '../auth/filter-origin.ts';
import { namespacesFor, type Scope } from '../context/authorize.ts';

export interface ReceiptAccess {
  readonly caller: Caller;
  readonly scope: Scope;
  readonly streamName: string;
  readonly accounts: Accounts;
}

/**
 * Whether the caller could have appended the batch that used a key. If its events no longer exist, that is certain only
 * for an account that existed then and has no further namespaces. Other callers get PERMISSION_DENIED.
 */
export async function mayHaveReceipt(
  stream: Stream,
  hash: Uint8Array,
  use: Proposed,
  { caller, scope, streamName, accounts }: ReceiptAccess,
): Promise<boolean> {
  const { namespaces, timeMs = stream.state.timeOfKey(hash) } = await stream.keys.originOf(use);
  if (namespaces.length > 0) return namespaces.every((namespace) => scope.matches(namespace));
  const { kind, name = '' } = accountOf(accountRefOf(caller)) ?? {};
  const account = kind === 'user' ? accountNamed(accounts.users, name) : accountNamed(accounts.apiKeys, name);
  if (account !== undefined && (timeMs === undefined || account.createdMs <= timeMs)) {
    const whole = { principal: caller.principal, permissions: account.permissions };
    if (isWithin(namespacesFor(whole, 'append', streamName), scope)) return true;
  }
  throw new FlotillaError(
    'PERMISSION_DENIED',
    'idempotency_key: was already used, for events that no longer exist and may have been in other namespaces; ' +
      'look it up with the API key or user that appended them, without narrowing its permissions',
  );
}
