import { ACTIONS_AND_ROLES, formatRateLimit, LIMITS, present } from '../../base/index.ts';
import { checkTokenLimits, grantsFrom } from '../../event/index.ts';
import { formatConnectionString, OPERATIONS, streamForKey } from '../../operations/index.ts';
import type { Revocation, Service } from '../../service/index.ts';
import type { ApiKey, User } from '../../state-machines/cluster/index.ts';
import { JSON_TYPE } from '../events/json-texts.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json, jsonOf } from '../openapi/response-types.ts';
import type { Schema } from '../openapi/schema.ts';
import { forwardedHost } from '../server/headers.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';
import { linkedPage, nextPath, PAGE_QUERY } from './stream-routes.ts';
import { created } from './typed-response.ts';

const NAMES = { type: 'array', items: { type: 'string' } } as const;

const PERMISSIONS = {
  type: 'array',
  items: {
    type: 'object',
    properties: {
      actions: { type: 'array', items: { type: 'string', enum: ACTIONS_AND_ROLES } },
      streams: { ...NAMES, description: 'allowed streams (default: all)' },
      namespaces: { ...NAMES, description: 'allowed namespace globs (default: all)' },
      groups: { ...NAMES, description: 'limit read, consume and manage to these consumer groups' },
    },
    required: ['actions'],
  },
} as const satisfies Schema;

const REVOCATION_QUERY = {
  pauseWebhooks: { type: 'boolean', description: 'pause the webhooks that it created or redirected (default: true)' },
} as const;

const RATE_LIMITS = {
  ...NAMES,
  description: "such as append=100/s (events) or read=600/m (requests); defaults to the node's --rate-limit",
} as const satisfies Schema;

const NEW_KEY = {
  type: 'object',
  properties: { name: { type: 'string' }, permissions: PERMISSIONS, rateLimits: RATE_LIMITS },
  required: ['name', 'permissions'],
} as const satisfies Schema;

const KEY_CHANGES = {
  type: 'object',
  properties: { permissions: PERMISSIONS, rateLimits: RATE_LIMITS },
} as const satisfies Schema;

const ROTATION = {
  type: 'object',
  properties: {
    overlapMs: {
      type: 'integer',
      minimum: 0,
      maximum: LIMITS.secretOverlapMsMax,
      description: 'how long the old secret stays valid (default: one day)',
    },
  },
} as const satisfies Schema;

const NEW_PASSWORD = {
  type: 'object',
  properties: { password: { type: 'string' } },
  required: ['password'],
} as const satisfies Schema;

const CHANGED_PASSWORD = {
  type: 'object',
  properties: {
    user: { type: 'string', description: 'user name (default: the caller)' },
    password: { type: 'string', description: 'current password' },
    newPassword: { type: 'string' },
  },
  required: ['password', 'newPassword'],
} as const satisfies Schema;

const NEW_USER = {
  type: 'object',
  properties: { ...NEW_KEY.properties, ...NEW_PASSWORD.properties },
  required: ['name', 'password', 'permissions'],
} as const satisfies Schema;

const NEW_TOKEN = {
  type: 'object',
  properties: {
    user: { type: 'string', description: 'user to log in as; omit to get a token for the caller' },
    password: { type: 'string' },
    permissions: { ...PERMISSIONS, description: "a subset of the holder's permissions (default: all)" },
    lifetimeMs: { type: 'integer', minimum: 1, description: 'token lifetime (default: the longest allowed)' },
  },
  checkTogether: checkTokenLimits,
} as const satisfies Schema;

export function keyRoutes({ access, clientEndpoint }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/keys',
      OPERATIONS.listApiKeys,
      { summary: 'List API keys', response: responses.KEYS, query: PAGE_QUERY },
      async ({ caller, publicPath, query: text }, query) => {
        const { items, next } = linkedPage(await access.apiKeys(caller), query, nextPath(publicPath, text));
        return { keys: items.map(accountToJson), next };
      },
    ),
    apiRoute(
      'POST',
      '/v1/keys',
      OPERATIONS.createApiKey,
      {
        summary: 'Create an API key and return its secret',
        response: responses.KEY_WITH_SECRET,
        body: { [JSON_TYPE]: NEW_KEY },
      },
      async ({ caller, body, headers }) => {
        const { permissions, rateLimits = [], ...key } = await body.json(NEW_KEY);
        const request = { ...key, permissions: grantsFrom(permissions), rateLimits };
        const { apiKey, secret } = await access.createApiKey(caller, request);
        const endpoint = present(clientEndpoint, 'the service has no client endpoint')(forwardedHost(headers));
        const url = formatConnectionString({ ...endpoint, secret, stream: streamForKey(apiKey.permissions) });
        return created({ ...accountToJson(apiKey), secret, url });
      },
    ),
    apiRoute(
      'GET',
      '/v1/keys/{name}',
      OPERATIONS.getApiKey,
      { summary: "Get an API key's permissions", response: responses.ACCOUNT },
      async ({ caller, names }) => accountToJson(await access.apiKey(caller, names.name)),
    ),
    apiRoute(
      'POST',
      '/v1/keys/{name}/secret',
      OPERATIONS.rotateApiKey,
      { summary: "Rotate an API key's secret", response: responses.NEW_SECRET, body: { [JSON_TYPE]: ROTATION } },
      async ({ caller, names, body }) => {
        const { overlapMs = LIMITS.secretOverlapMs } = await body.json(ROTATION);
        return { secret: await access.rotateApiKey(caller, { name: names.name, overlapMs }) };
      },
    ),
    apiRoute(
      'PATCH',
      '/v1/keys/{name}',
      OPERATIONS.setApiKey,
      {
        summary: "Replace an API key's permissions or rate limits",
        response: responses.CHANGED_KEY,
        body: { [JSON_TYPE]: KEY_CHANGES },
      },
      async ({ caller, names, body }) => {
        const { permissions, rateLimits } = await body.json(KEY_CHANGES);
        const changes = { name: names.name, permissions: permissions && grantsFrom(permissions), rateLimits };
        const { apiKey, pausedWebhooks } = await access.setApiKey(caller, changes);
        return declaredFields(responses.CHANGED_KEY, { ...accountToJson(apiKey), pausedWebhooks });
      },
    ),
    removalRoute(access, 'key'),
  ];
}

export function userRoutes({ access }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/users',
      OPERATIONS.listUsers,
      { summary: 'List users', response: responses.USERS, query: PAGE_QUERY },
      async ({ caller, publicPath, query: text }, query) => {
        const { items, next } = linkedPage(await access.users(caller), query, nextPath(publicPath, text));
        return { users: items.map(accountToJson), next };
      },
    ),
    apiRoute(
      'POST',
      '/v1/users',
      OPERATIONS.createUser,
      { summary: 'Create a user', response: responses.ACCOUNT, body: { [JSON_TYPE]: NEW_USER } },
      async ({ caller, body }) => {
        const { permissions, rateLimits = [], ...user } = await body.json(NEW_USER);
        const request = { ...user, permissions: grantsFrom(permissions), rateLimits };
        const account = await access.createUser(caller, request);
        return created(accountToJson(account));
      },
    ),
    apiRoute(
      'GET',
      '/v1/users/{name}',
      OPERATIONS.getUser,
      { summary: "Get a user's permissions", response: responses.ACCOUNT },
      async ({ caller, names }) => accountToJson(await access.user(caller, names.name)),
    ),
    apiRoute(
      'PATCH',
      '/v1/users/{name}',
      OPERATIONS.setPassword,
      { summary: "Reset a user's password and invalidate their tokens", body: { [JSON_TYPE]: NEW_PASSWORD } },
      async ({ caller, names, body }) => {
        const { password } = await body.json(NEW_PASSWORD);
        await access.setPassword(caller, { name: names.name, password });
        return {};
      },
    ),
    apiRoute(
      'POST',
      '/v1/password',
      OPERATIONS.changePassword,
      {
        summary: 'Change your password and invalidate your tokens',
        isOpen: true,
        body: { [JSON_TYPE]: CHANGED_PASSWORD },
      },
      async ({ caller, body, address }) => {
        await access.changePassword(caller, await body.json(CHANGED_PASSWORD), address);
        return {};
      },
    ),
    removalRoute(access, 'user'),
  ];
}

export function tokenRoutes({ tokens }: Service): Route[] {
  return [
    apiRoute(
      'POST',
      '/v1/tokens',
      OPERATIONS.createToken,
      {
        summary: 'Log in with a password, or create a token for the caller',
        response: responses.TOKEN,
        isOpen: true,
        body: { [JSON_TYPE]: NEW_TOKEN },
      },
      async ({ caller, body, address }) => {
        const { permissions, ...requested } = await body.json(NEW_TOKEN);
        const request = { ...requested, permissions: permissions && grantsFrom(permissions) };
        const { token, expiresMs } = await tokens.createToken(caller, request, address);
        const expires = new Date(expiresMs).toISOString();
        return created({ token, expires });
      },
    ),
  ];
}

/** Omits the secret and password hashes. */
function accountToJson({
  name,
  permissions,
  rateLimits = [],
  createdMs,
}: ApiKey | User): Json<typeof responses.ACCOUNT> {
  return jsonOf(responses.ACCOUNT, {
    name,
    permissions,
    rateLimits: rateLimits.map(formatRateLimit),
    created: new Date(createdMs).toISOString(),
  });
}

function removalRoute(access: Service['access'], kind: 'key' | 'user'): Route {
  const [entry, summary] =
    kind === 'key' ? [OPERATIONS.revokeApiKey, 'Revoke an API key'] : [OPERATIONS.deleteUser, 'Delete a user'];
  return apiRoute(
    'DELETE',
    `/v1/${kind}s/{name}`,
    entry,
    { summary, response: responses.REVOCATION, query: REVOCATION_QUERY },
    async ({ caller, names, body }, { pauseWebhooks = true }) => {
      body.subject = { pauseWebhooks };
      return revocationToJson(await access.removeAccount(caller, { kind, name: names.name, pauseWebhooks }));
    },
  );
}

function revocationToJson({ webhooks, schedules, uncheckedStreams }: Revocation): Json<typeof responses.REVOCATION> {
  return declaredFields(responses.REVOCATION, {
    ...(webhooks.length > 0 && { webhooks }),
    ...(schedules.length > 0 && { schedules }),
    ...(uncheckedStreams.length > 0 && { uncheckedStreams }),
  });
}
