/** Accounts and tokens, as released. */

import type { Permission, RateLimit } from '../../../base/index.js';
import type { Caller } from './calls.js';
import type { AccountWebhook } from './consumers.js';

export interface AccessUseCases {
  createApiKey: (caller: Caller, request: NewApiKey) => Promise<{ readonly apiKey: ApiKey; readonly secret: string }>;
  apiKeys: (caller: Caller) => Promise<readonly ApiKey[]>;
  apiKey: (caller: Caller, name: string) => Promise<ApiKey>;
  rotateApiKey: (
    caller: Caller,
    request: { readonly name: string; readonly stream?: never; readonly overlapMs: number },
  ) => Promise<string>;
  revokeApiKey: (caller: Caller, name: string) => Promise<void>;
  removeAccount: (caller: Caller, request: RevocationRequest) => Promise<Revocation>;
  createUser: (caller: Caller, request: NewUser) => Promise<User>;
  users: (caller: Caller) => Promise<readonly User[]>;
  user: (caller: Caller, name: string) => Promise<User>;
  setPassword: (caller: Caller, request: { readonly name: string; readonly password: string }) => Promise<void>;
  changePassword: (caller: Caller, request: ChangedPassword, address: string) => Promise<void>;
  deleteUser: (caller: Caller, name: string) => Promise<void>;
}

export interface TokenUseCases {
  createToken: (
    caller: Caller,
    request: NewToken,
    address: string,
  ) => Promise<{ readonly token: string; readonly expiresMs: number }>;
}

interface NewApiKey {
  readonly name: string;
  readonly permissions: readonly UncheckedPermission[];
  readonly rateLimits: readonly string[];
}

interface UncheckedPermission {
  readonly actions: readonly string[];
  readonly streams: readonly string[];
  readonly groups?: readonly string[];
  readonly namespaces: readonly string[];
}

interface ApiKey {
  readonly hash: string;
  readonly previous?: readonly { readonly hash: string; readonly untilMs: number }[];
  readonly name: string;
  readonly permissions: readonly Permission[];
  readonly rateLimits?: readonly RateLimit[];
  readonly createdMs: number;
}

interface RevocationRequest {
  readonly pauseWebhooks?: boolean | undefined;
  readonly name: string;
  readonly kind: 'key' | 'user';
}

interface Revocation {
  readonly webhooks: readonly AccountWebhook[];
  readonly uncheckedStreams: readonly string[];
}

interface NewUser {
  readonly password: string;
  readonly name: string;
  readonly permissions: readonly UncheckedPermission[];
  readonly rateLimits: readonly string[];
}

interface User {
  readonly passwordHash: string;
  readonly name: string;
  readonly permissions: readonly Permission[];
  readonly rateLimits?: readonly RateLimit[];
  readonly createdMs: number;
}

interface ChangedPassword {
  readonly user?: string | undefined;
  readonly password: string;
  readonly newPassword: string;
}

interface NewToken {
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly permissions?: readonly UncheckedPermission[] | undefined;
  readonly lifetimeMs?: number | undefined;
}
