import type { Action, Permission, Role } from '../base/index.js';
import { ACTIONS, checkRange, FlotillaError, invalidArgument, LIMITS } from '../base/index.js';
import { type ChannelSecurity, channelSecurity, type Identity, NO_SECURITY } from '../rpc/index.js';
import { proto } from '../wire/index.js';
import { checkOptions, checkText, checkTexts } from './arguments.js';
import { askInTurn, repeatable } from './connection/ask-in-turn.js';
import type { ClientContext } from './connection/attempts.js';
import { type CallOptions, signalOf } from './connection/signals.js';

const ACCESS = proto.AccessServiceDefinition;

/** A permission that is asked for. What is left out is no bound. */
export interface Grant extends Partial<Omit<Permission, 'actions'>> {
  readonly actions: readonly (Action | Role)[];
}

/** An API key or a user, without its secret. */
export interface AccountInfo {
  readonly name: string;
  readonly permissions: readonly Permission[];
  /** Such as `append=100/s`; none: those of the nodes hold. */
  readonly rateLimits: readonly string[];
  /** UTC milliseconds. */
  readonly createdMs: number;
}

export interface AccountOptions extends CallOptions {
  /**
   * What it may do at each node in a second, a minute or an hour, such as `append=100/s` (events) or `read=600/m`
   * (calls). Default: what `--rate-limit` of the nodes says.
   */
  readonly rateLimits?: readonly string[] | undefined;
}

export interface NewApiKey extends AccountInfo {
  /** What `apiKey` of the client's options takes. It is told this once. */
  readonly secret: string;
}

export interface RotationOptions extends CallOptions {
  /** How long the present secret and its tokens stay good, 30 days at most. Default: a day. */
  readonly overlapMs?: number | undefined;
}

export interface ChangeOptions extends CallOptions {
  /** Whose password it is; absent: this client has a token of that user. */
  readonly user?: string | undefined;
}

/** Who logs in, and what the token is to be good for. */
export interface TokenOptions extends CallOptions {
  /** Absent: the token is for whom this client calls, with an API key or another token. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** A part of what its holder may do; absent: all of that. */
  readonly permissions?: readonly Grant[] | undefined;
  /** Default: as long as the node allows, which is a day unless `--max-token-age` says otherwise. */
  readonly lifetimeMs?: number | undefined;
}

export interface NewToken {
  /** What `token` of the client's options takes. */
  readonly token: string;
  /** UTC milliseconds. */
  readonly expiresMs: number;
}

/** How a client gets into a cluster that has a key. */
export interface AccessOptions {
  /**
   * Certificate of the authority that vouches for the nodes, as PEM: `flotilla cluster ca` prints it. Default with
   * `apiKey`: the authorities that Node.js knows.
   */
  readonly ca?: string | undefined;
  /** Says who calls. It is sent over encrypted connections only. */
  readonly apiKey?: string | undefined;
  /** The same, in place of an API key: {@link Access.createToken}. */
  readonly token?: string | undefined;
  /** A certificate of the cluster's authority, in place of an API key: its holder may do everything. */
  readonly identity?: Identity | undefined;
}

/** Throws INVALID_ARGUMENT, which names the option. */
export function securityOf(options: AccessOptions): ChannelSecurity {
  checkOptions(options, { ca: 'string', apiKey: 'string', token: 'string' });
  const { ca, apiKey, token = apiKey, identity } = options;
  if (ca === undefined && token === undefined && identity === undefined) return NO_SECURITY;
  return channelSecurity({ authorities: ca === undefined ? [] : [ca], apiKey: token, identity });
}

/** Who may call the cluster, and what they may do. */
export class Access {
  private readonly context: ClientContext;

  constructor(context: ClientContext) {
    this.context = context;
  }

  /**
   * Makes an API key, and resolves with its secret, which nobody can be told again. Rejects with ALREADY_EXISTS where
   * there is one of that name.
   */
  async createKey(name: string, permissions: readonly Grant[], options: AccountOptions = {}): Promise<NewApiKey> {
    checkText(name, 'name');
    const rateLimits = rateLimitsOf(options);
    const request = { name, permissions: checked(permissions), rateLimits };
    const answer = await askInTurn(this.context, ACCESS, 'createApiKey', request, { signal: signalOf(options) });
    return { ...infoOf(answer.apiKey), secret: answer.secret };
  }

  /** All API keys, in the order in which they were made. */
  async keys(options: CallOptions = {}): Promise<AccountInfo[]> {
    const call = { isRead: true, signal: signalOf(options) };
    return (await askInTurn(this.context, ACCESS, 'listApiKeys', {}, call)).apiKeys.map(infoOf);
  }

  /** One API key. Rejects with NOT_FOUND. */
  async key(name: string, options: CallOptions = {}): Promise<AccountInfo> {
    checkText(name, 'name');
    const call = { isRead: true, signal: signalOf(options) };
    return infoOf((await askInTurn(this.context, ACCESS, 'getApiKey', { name }, call)).apiKey);
  }

  /** Gives an API key another secret, and resolves with it. Rejects with NOT_FOUND. */
  async rotateKey(name: string, options: RotationOptions = {}): Promise<string> {
    checkText(name, 'name');
    const call = { signal: signalOf(options) };
    const { overlapMs = LIMITS.secretOverlapMs } = options;
    checkRange('overlapMs', overlapMs, 0, LIMITS.secretOverlapMsMax);
    return (await askInTurn(this.context, ACCESS, 'rotateApiKey', { name, overlapMs }, call)).secret;
  }

  /** Lets nobody in with an API key any more, and ends reads and other calls that last. Rejects with NOT_FOUND. */
  async revokeKey(name: string, options: CallOptions = {}): Promise<void> {
    checkText(name, 'name');
    await askInTurn(this.context, ACCESS, 'revokeApiKey', { name }, { signal: signalOf(options) });
  }

  /** Makes a user, who logs in by {@link createToken}. Rejects with ALREADY_EXISTS where there is one of that name. */
  async createUser(
    name: string,
    password: string,
    permissions: readonly Grant[],
    options: AccountOptions = {},
  ): Promise<AccountInfo> {
    checkText(name, 'name');
    checkText(password, 'password');
    const rateLimits = rateLimitsOf(options);
    const request = { name, password, permissions: checked(permissions), rateLimits };
    const { user } = await askInTurn(this.context, ACCESS, 'createUser', request, { signal: signalOf(options) });
    return infoOf(user);
  }

  /** All users, in the order in which they were made. */
  async users(options: CallOptions = {}): Promise<AccountInfo[]> {
    const call = { isRead: true, signal: signalOf(options) };
    return (await askInTurn(this.context, ACCESS, 'listUsers', {}, call)).users.map(infoOf);
  }

  /** One user. Rejects with NOT_FOUND. */
  async user(name: string, options: CallOptions = {}): Promise<AccountInfo> {
    checkText(name, 'name');
    const call = { isRead: true, signal: signalOf(options) };
    return infoOf((await askInTurn(this.context, ACCESS, 'getUser', { name }, call)).user);
  }

  /** Gives a user another password, and ends the tokens that were made with the old one. Rejects with NOT_FOUND. */
  async setPassword(name: string, password: string, options: CallOptions = {}): Promise<void> {
    checkText(name, 'name');
    checkText(password, 'password');
    await askInTurn(this.context, ACCESS, 'setPassword', { name, password }, { signal: signalOf(options) });
  }

  /**
   * Gives a user another password, who knows the present one; absent: the user whose token this client has. That ends
   * the tokens that were made with it. Rejects as {@link createToken} does.
   */
  async changePassword(password: string, newPassword: string, options: ChangeOptions = {}): Promise<void> {
    checkText(password, 'password');
    checkText(newPassword, 'newPassword');
    checkOptions(options, { user: 'string' });
    const request = { user: options.user ?? '', password, newPassword };
    await askInTurn(this.context, ACCESS, 'changePassword', request, { signal: signalOf(options) });
  }

  /** Lets a user in no more, nor its tokens. Rejects with NOT_FOUND. */
  async deleteUser(name: string, options: CallOptions = {}): Promise<void> {
    checkText(name, 'name');
    await askInTurn(this.context, ACCESS, 'deleteUser', { name }, { signal: signalOf(options) });
  }

  /**
   * Logs a user in, or makes a token for whom this client calls: a secret that expires by itself. Rejects with
   * UNAUTHENTICATED where the password is wrong, with TOO_MANY_REQUESTS after many wrong ones, and with
   * PERMISSION_DENIED where the token would allow more than its holder may do.
   */
  async createToken(options: TokenOptions = {}): Promise<NewToken> {
    checkOptions(options, { user: 'string', password: 'string', lifetimeMs: 'number' });
    const { user = '', password = '', permissions = [], lifetimeMs = 0 } = options;
    const request = { user, password, permissions: checked(permissions), lifetimeMs };
    // It is not given up when it is overdue, as a read is: a busy node takes seconds for a password.
    return await askInTurn(this.context, ACCESS, 'createToken', request, repeatable(options));
  }
}

function rateLimitsOf({ rateLimits = [] }: AccountOptions): string[] {
  checkTexts(rateLimits, 'rateLimits');
  return [...rateLimits];
}

/** Permissions from JavaScript may be anything. */
function checked(permissions: readonly Grant[]): proto.Permission[] {
  if (!Array.isArray(permissions)) throw invalidArgument('permissions: is not a list');
  return permissions.map((permission: unknown, at) => {
    const field = `permissions[${at}]`;
    if (typeof permission !== 'object' || permission === null) throw invalidArgument(`${field}: is not an object`);
    const { actions, streams = [], namespaces = [] } = permission as Grant;
    for (const [name, texts] of Object.entries({ actions, streams, namespaces })) checkTexts(texts, `${field}.${name}`);
    return { actions: [...actions], streams: [...streams], namespaces: [...namespaces] };
  });
}

function infoOf(account: proto.ApiKey | proto.User | undefined): AccountInfo {
  if (account === undefined) throw new FlotillaError('INTERNAL', "the node's response is missing the account");
  const { name, permissions, rateLimits, createdMs } = account;
  // A newer node may know of further actions.
  const known = permissions.map(({ actions, ...rest }) => ({
    ...rest,
    actions: ACTIONS.filter((action) => actions.includes(action)),
  }));
  return { name, permissions: known, rateLimits, createdMs };
}
