import type { Action, Permission, Role } from '../../base/index.ts';
import {
  checkRange,
  credentialProblem,
  FlotillaError,
  invalidArgument,
  knownPermission,
  LIMITS,
  namesGroups,
} from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { checkTokenLimits, grantsFrom, orUnrestricted } from '../../event/index.ts';
import {
  type ChannelSecurity,
  channelSecurity,
  type Identity,
  NO_SECURITY,
  ROUTED_CHANNEL,
} from '../../grpc-transport/index.ts';
import type { ConnectionString } from '../../operations/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { nodeTooOld } from '../connection/version-check.ts';
import { checkOptions, checkText, checkTexts, wordOf } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { listPage, type PageOptions } from './list-page.ts';

const ACCESS = proto.AccessServiceDefinition;

/** A permission to grant. An omitted key imposes no restriction, and an undefined or empty one is refused. */
export interface Grant extends Partial<Omit<Permission, 'actions'>> {
  readonly actions: readonly (Action | Role)[];
}

/** An API key or a user, without its secret. */
export interface AccountInfo {
  readonly name: string;
  readonly permissions: readonly Permission[];
  /** For example, `append=100/s`. If empty, the nodes' limits apply. */
  readonly rateLimits: readonly string[];
  /** Unix milliseconds. */
  readonly createdMs: number;
}

export interface AccountOptions extends CallOptions {
  /**
   * Per-node limits per second, minute or hour, such as `append=100/s` (events) or `read=600/m` (calls). Default: the
   * nodes' `--rate-limit`.
   */
  readonly rateLimits?: readonly string[] | undefined;
}

export interface NewApiKey extends AccountInfo {
  /** The value for the client's `apiKey` option. It is returned only once. */
  readonly secret: string;
}

/** An omitted setting keeps its value. */
export interface KeyChanges {
  /** Replaces all of the key's permissions. */
  readonly permissions?: readonly Grant[] | undefined;
  /** Replaces all of the key's rate limits. With an empty list, the nodes' limits apply. */
  readonly rateLimits?: readonly string[] | undefined;
}

export interface ChangedApiKey extends AccountInfo {
  /** The key's webhooks in the streams that it may no longer manage. */
  readonly pausedWebhooks: readonly AccountWebhook[];
}

export interface RevocationOptions extends CallOptions {
  /** `pause` (default) pauses the account's webhooks. `list` only returns them, and they keep delivering. */
  readonly webhooks?: 'list' | 'pause' | undefined;
}

/** The webhooks and schedules that remain after an API key is revoked or a user is deleted. */
export interface Revocation {
  readonly webhooks: readonly AccountWebhook[];
  /** The account's recurring schedules, which are paused until another account sets them. Absent if it had none. */
  readonly schedules?: readonly { readonly stream: string; readonly name: string }[];
  /** With `webhooks: 'list'`, the streams that did not respond in time. They may have more webhooks. */
  readonly uncheckedStreams: readonly string[];
}

/** A webhook that an account created, or whose URL it changed last. */
export interface AccountWebhook {
  readonly stream: string;
  readonly name: string;
  readonly url: string;
  readonly paused: boolean;
}

const checkRevocation = optionsCheck<RevocationOptions>({ webhooks: 'any', signal: 'signal' });

export interface RotationOptions extends CallOptions {
  /** How long the old secret and the tokens issued with it stay valid, up to 30 days. Default: one day. */
  readonly overlapMs?: number | undefined;
}

export interface ChangeOptions extends CallOptions {
  /** The user whose password changes. Default: the owner of this client's token. */
  readonly user?: string | undefined;
}

/** The credentials, scope and lifetime of a new token. */
export interface TokenOptions extends CallOptions {
  /** The user to log in. Omit the key to derive the token from this client's credentials; `undefined` is refused. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** A subset of the owner's permissions. Omit the key for all of them; `undefined` is refused. */
  readonly permissions?: readonly Grant[] | undefined;
  /** Default: the node's `--max-token-age`, which defaults to one day. */
  readonly lifetimeMs?: number | undefined;
}

export interface NewToken {
  /** The value for the client's `token` option. */
  readonly token: string;
  /** Unix milliseconds. */
  readonly expiresMs: number;
}

/** TLS settings and credentials for a secured cluster. */
export interface AccessOptions {
  /**
   * The CA certificate (PEM) that verifies the nodes, as printed by `flotilla cluster ca`. With `apiKey`, it defaults
   * to the CAs that Node.js trusts.
   */
  readonly ca?: string | undefined;
  /** Authenticates the client. It is sent only over TLS. */
  readonly apiKey?: string | undefined;
  /**
   * A token from {@link Access.createToken}, used instead of an API key, or a function that returns one. The client
   * calls the function on first use, shortly before the token expires, and if a node rejects the token. The function
   * must not use this client.
   */
  readonly token?: string | (() => string | Promise<string>) | undefined;
  /** A client certificate signed by the cluster's CA, used instead of an API key. It grants full access. */
  readonly identity?: Identity | undefined;
}

const checkAccount = optionsCheck<AccountOptions>({ rateLimits: 'any', signal: 'signal' });

const checkKeyChanges = optionsCheck<KeyChanges>({ permissions: 'any', rateLimits: 'any' });

const checkRotation = optionsCheck<RotationOptions>({ overlapMs: 'any', signal: 'signal' });

const checkChange = optionsCheck<ChangeOptions>({ user: 'string', signal: 'signal' });

const checkToken = optionsCheck<TokenOptions>({
  user: 'string',
  password: 'string',
  permissions: 'any',
  lifetimeMs: 'number',
  signal: 'signal',
});

/** Builds the TLS and credential settings. Throws INVALID_ARGUMENT naming the invalid option. */
export function securityOf(options: AccessOptions, url?: ConnectionString): ChannelSecurity {
  checkOptions(options, { ca: 'string', apiKey: 'string' });
  const { ca, apiKey = url?.secret, token = apiKey, identity } = options;
  if (token !== undefined && typeof token !== 'string' && typeof token !== 'function')
    throw invalidArgument('token: must be a string or a function that returns one');
  if (url?.isSecure !== true && ca === undefined && token === undefined && identity === undefined)
    return Reflect.get(options, ROUTED_CHANNEL) ?? NO_SECURITY;
  const fixed = typeof token === 'string' ? token.trim() : undefined;
  const problem = credentialProblem(fixed);
  if (problem !== undefined) throw invalidArgument(`${options.token === undefined ? 'apiKey' : 'token'}: ${problem}`);
  if (ca && !ca.includes('-----BEGIN '))
    throw invalidArgument("ca: must be the text of a PEM certificate, such as readFileSync('ca.pem', 'utf8')");
  const authorities = ca === undefined ? [] : [ca];
  return channelSecurity({ authorities, fingerprints: url?.fingerprints, apiKey: fixed, identity });
}

/** Manages the API keys, users and tokens of a secured cluster. */
export class Access {
  private readonly context: ClientContext;

  constructor(context: ClientContext) {
    this.context = context;
  }

  /**
   * Creates an API key and returns its secret, which cannot be retrieved later. Rejects with ALREADY_EXISTS if the name
   * is taken.
   *
   * @example
   * const { secret } = await client.access.createKey('shop', [{ actions: ['append'], namespaces: ['/orders/*'] }]);
   */
  async createKey(name: string, permissions: readonly Grant[], options: AccountOptions = {}): Promise<NewApiKey> {
    checkText(name, 'name');
    const rateLimits = rateLimitsOf(options);
    const request = { name, permissions: grantsFrom(permissions), rateLimits };
    const callOptions = { signal: options.signal };
    const answer = await callWithRetry(this.context, ACCESS, 'createApiKey', request, callOptions);
    return { ...infoOf(answer.apiKey), secret: answer.secret };
  }

  /** Lists API keys in creation order, or a page of them by name. */
  async keys(options: PageOptions = {}): Promise<AccountInfo[]> {
    return await listPage(options, async (page, callOptions) => {
      const { apiKeys } = await callWithRetry(this.context, ACCESS, 'listApiKeys', page, callOptions);
      return apiKeys.map(infoOf);
    });
  }

  /** Returns an API key, or rejects with NOT_FOUND. */
  async key(name: string, options: CallOptions = {}): Promise<AccountInfo> {
    checkText(name, 'name');
    const call = { signal: signalOf(options) };
    return infoOf((await callWithRetry(this.context, ACCESS, 'getApiKey', { name }, call)).apiKey);
  }

  /**
   * Changes an API key's permissions or rate limits. It keeps its secret and its idempotency keys, and its clients
   * reconnect. Tokens that exceed the new permissions become invalid. Rejects with NOT_FOUND for an unknown key.
   *
   * @example
   * await client.access.setKey('shop', { permissions: [{ actions: ['append', 'read'], namespaces: ['/orders/*'] }] });
   */
  async setKey(name: string, changes: KeyChanges, options: CallOptions = {}): Promise<ChangedApiKey> {
    checkText(name, 'name');
    checkKeyChanges(changes, 'changes');
    const { permissions, rateLimits } = changes;
    const request = {
      name,
      permissions: permissions === undefined ? [] : grantsFrom(permissions),
      rateLimits: rateLimitsOf({ rateLimits }),
      resetRateLimits: rateLimits?.length === 0,
    };
    const call = { signal: signalOf(options) };
    const { apiKey, pausedWebhooks } = await callWithRetry(this.context, ACCESS, 'setApiKey', request, call);
    return { ...infoOf(apiKey), pausedWebhooks };
  }

  /** Replaces an API key's secret and returns the new one. Rejects with NOT_FOUND for an unknown key. */
  async rotateKey(name: string, options: RotationOptions = {}): Promise<string> {
    checkText(name, 'name');
    const call = { signal: signalOf(options, checkRotation) };
    const { overlapMs = LIMITS.secretOverlapMs } = options;
    checkRange('overlapMs', overlapMs, 0, LIMITS.secretOverlapMsMax);
    return (await callWithRetry(this.context, ACCESS, 'rotateApiKey', { name, overlapMs }, call)).secret;
  }

  /**
   * Revokes an API key, ends its open calls, releases its leases and pauses its webhooks. Rejects with NOT_FOUND for an
   * unknown key. OUTCOME_UNKNOWN names the streams whose webhooks could not be paused after the key was revoked.
   *
   * @example
   * const { webhooks } = await client.access.revokeKey('shop');
   */
  async revokeKey(name: string, options: RevocationOptions = {}): Promise<Revocation> {
    return await removeAccount(this.context, 'revokeApiKey', name, options);
  }

  /**
   * Creates a user, who logs in with {@link createToken}. Rejects with ALREADY_EXISTS if the name is taken.
   *
   * @example
   * await client.access.createUser('ann', password, [{ actions: ['read'] }]);
   */
  async createUser(
    name: string,
    password: string,
    permissions: readonly Grant[],
    options: AccountOptions = {},
  ): Promise<AccountInfo> {
    checkText(name, 'name');
    checkText(password, 'password');
    const rateLimits = rateLimitsOf(options);
    const request = { name, password, permissions: grantsFrom(permissions), rateLimits };
    const callOptions = { signal: options.signal };
    const { user } = await callWithRetry(this.context, ACCESS, 'createUser', request, callOptions);
    return infoOf(user);
  }

  /** Lists users in creation order, or a page of them by name. */
  async users(options: PageOptions = {}): Promise<AccountInfo[]> {
    return await listPage(options, async (page, callOptions) => {
      const { users } = await callWithRetry(this.context, ACCESS, 'listUsers', page, callOptions);
      return users.map(infoOf);
    });
  }

  /** Returns a user, or rejects with NOT_FOUND. */
  async user(name: string, options: CallOptions = {}): Promise<AccountInfo> {
    checkText(name, 'name');
    const call = { signal: signalOf(options) };
    return infoOf((await callWithRetry(this.context, ACCESS, 'getUser', { name }, call)).user);
  }

  /** Resets a user's password and invalidates their tokens. Rejects with NOT_FOUND for an unknown user. */
  async setPassword(name: string, password: string, options: CallOptions = {}): Promise<void> {
    checkText(name, 'name');
    checkText(password, 'password');
    await callWithRetry(this.context, ACCESS, 'setPassword', { name, password }, { signal: signalOf(options) });
  }

  /**
   * Changes a password, given the current one, and invalidates the user's tokens. The user defaults to the owner of
   * this client's token. Fails like {@link createToken}.
   */
  async changePassword(password: string, newPassword: string, options: ChangeOptions = {}): Promise<void> {
    checkText(password, 'password');
    checkText(newPassword, 'newPassword');
    checkChange(options);
    const request = { user: options.user ?? '', password, newPassword };
    await callWithRetry(this.context, ACCESS, 'changePassword', request, { signal: options.signal });
  }

  /** Deletes a user, with the same effects as {@link revokeKey}. Rejects with NOT_FOUND for an unknown user. */
  async deleteUser(name: string, options: RevocationOptions = {}): Promise<Revocation> {
    return await removeAccount(this.context, 'deleteUser', name, options);
  }

  /**
   * Creates an expiring token from a user's password or this client's credentials. Rejects with UNAUTHENTICATED for a
   * wrong password, TOO_MANY_REQUESTS after repeated failures, and PERMISSION_DENIED if the token would exceed its
   * owner's permissions.
   *
   * @example
   * const { token } = await client.access.createToken({ user: 'ann', password });
   */
  async createToken(options: TokenOptions = {}): Promise<NewToken> {
    checkToken(options);
    checkTokenLimits(options);
    // The protocol treats a lifetime of 0 as unrestricted, so reject it here.
    if (options.lifetimeMs === 0) throw invalidArgument('lifetimeMs: is 0; omit it for the longest lifetime');
    const { user = '', password = '', permissions, lifetimeMs = 0 } = options;
    checkRange('lifetimeMs', lifetimeMs, 0, Number.MAX_SAFE_INTEGER);
    const request = {
      user,
      password,
      permissions: permissions === undefined ? [] : grantsFrom(permissions),
      lifetimeMs,
    };
    // This call is not retried like a read, because read attempts time out quickly and a busy node can take seconds to
    // verify a password.
    const answer = await callWithRetry(this.context, ACCESS, 'createToken', request, {
      signal: signalOf({ signal: options.signal }),
    });
    // A login has no credential for the version check, so it can reach a node that ignores this restriction.
    if (request.permissions.some(namesGroups) && !answer.permissions.some(namesGroups)) throw nodeTooOld('the node');
    return { token: answer.token, expiresMs: answer.expiresMs };
  }
}

function rateLimitsOf(options: AccountOptions): string[] {
  checkAccount(options);
  const { rateLimits = [] } = options;
  checkTexts(rateLimits, 'rateLimits');
  return [...rateLimits];
}

function infoOf(account: proto.ApiKey | proto.User | undefined): AccountInfo {
  if (account === undefined) throw new FlotillaError('INTERNAL', "the node's response is missing the account");
  const { name, permissions, rateLimits, createdMs } = account;
  return { name, permissions: permissions.map(permissionFrom), rateLimits, createdMs };
}

function permissionFrom(sent: proto.Permission): Permission {
  return {
    ...knownPermission(sent),
    streams: orUnrestricted(sent.streams),
    namespaces: orUnrestricted(sent.namespaces),
  };
}

async function removeAccount(
  context: ClientContext,
  method: 'revokeApiKey' | 'deleteUser',
  name: string,
  options: RevocationOptions,
): Promise<Revocation> {
  checkText(name, 'name');
  const signal = signalOf(options, checkRevocation);
  const keepWebhooks = wordOf(options.webhooks, ['list', 'pause'], 'webhooks') === 'list';
  const { webhooks, schedules, uncheckedStreams } = await callWithRetry(
    context,
    ACCESS,
    method,
    { name, keepWebhooks },
    { signal },
  );
  return { webhooks, uncheckedStreams, ...(schedules.length > 0 && { schedules }) };
}
