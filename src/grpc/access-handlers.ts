import { formatRateLimit, invalidArgument, pageOf } from '../base/index.ts';
import { permissionToProto, type proto } from '../codecs/index.ts';
import type { CallContext, Handlers } from '../grpc-transport/index.ts';
import type { AccessUseCases, TokenUseCases } from '../service/index.ts';
import type { ApiKey, User } from '../state-machines/cluster/index.ts';

/** Implements proto/flotilla/v1/access_service.proto. */
export function accessHandlers(
  access: AccessUseCases,
  tokens: TokenUseCases,
): Handlers<typeof proto.AccessServiceDefinition> {
  return {
    createApiKey: async (request, { caller }) => {
      const { apiKey, secret } = await access.createApiKey(caller, request);
      return { apiKey: accountToProto(apiKey), secret };
    },
    listApiKeys: async (request, { caller }) => {
      const { items, next } = pageOf(await access.apiKeys(caller), request);
      return { apiKeys: items.map(accountToProto), next };
    },
    getApiKey: async ({ name }, { caller }) => ({ apiKey: accountToProto(await access.apiKey(caller, name)) }),
    setApiKey: async ({ name, permissions, rateLimits, resetRateLimits }, { caller }) => {
      if (resetRateLimits && rateLimits.length > 0)
        throw invalidArgument('reset_rate_limits: cannot be combined with rate_limits');
      const { apiKey, pausedWebhooks } = await access.setApiKey(caller, {
        name,
        permissions: permissions.length > 0 ? permissions : undefined,
        rateLimits: rateLimits.length > 0 || resetRateLimits ? rateLimits : undefined,
      });
      return { apiKey: accountToProto(apiKey), pausedWebhooks: [...pausedWebhooks] };
    },
    rotateApiKey: async (request, { caller }) => ({ secret: await access.rotateApiKey(caller, request) }),
    revokeApiKey: (request, call) => removeAccount(access, 'key', request, call),
    createUser: async (request, { caller }) => ({ user: accountToProto(await access.createUser(caller, request)) }),
    listUsers: async (request, { caller }) => {
      const { items, next } = pageOf(await access.users(caller), request);
      return { users: items.map(accountToProto), next };
    },
    getUser: async ({ name }, { caller }) => ({ user: accountToProto(await access.user(caller, name)) }),
    setPassword: async (request, { caller }) => {
      await access.setPassword(caller, request);
      return {};
    },
    changePassword: async (request, { caller, peer }) => {
      await access.changePassword(caller, request, addressOf(peer));
      return {};
    },
    deleteUser: (request, call) => removeAccount(access, 'user', request, call),
    createToken: async (request, { caller, peer }) => ({
      ...(await tokens.createToken(caller, request, addressOf(peer))),
      permissions: request.permissions,
    }),
  };
}

async function removeAccount(
  access: AccessUseCases,
  kind: 'key' | 'user',
  request: proto.RevokeApiKeyRequest,
  call: CallContext,
): Promise<proto.RevokeApiKeyResponse> {
  const { name, keepWebhooks } = request;
  const pauseWebhooks = !keepWebhooks;
  // The audit log reads the request, and must show what was done.
  Object.assign(request, { pauseWebhooks });
  const { webhooks, schedules, uncheckedStreams } = await access.removeAccount(call.caller, {
    kind,
    name,
    pauseWebhooks,
  });
  return { webhooks: [...webhooks], schedules: [...schedules], uncheckedStreams: [...uncheckedStreams] };
}

/** Strips the port from IP:PORT. */
function addressOf(peer: string): string {
  return peer.slice(0, peer.lastIndexOf(':'));
}

/** Maps the fields that API keys and users share. Secret and password hashes are never returned. */
function accountToProto({ name, permissions, rateLimits = [], createdMs }: ApiKey | User): proto.ApiKey & proto.User {
  return {
    name,
    permissions: permissions.map(permissionToProto),
    rateLimits: rateLimits.map(formatRateLimit),
    createdMs,
  };
}
