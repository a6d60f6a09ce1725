import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError, LIMITS, unrestricted } from '../base/index.ts';
import type { Logger } from '../raft-group/index.ts';
import type { Service } from '../service/index.ts';

const NAME = 'admin';
const CALLER = unrestricted('--initial-admin-password');

/**
 * Creates the user `admin` unless the cluster has an administrator, so that a restart never undoes a new password or
 * the user's replacement. Several nodes may try at once.
 */
export async function createInitialAdmin(
  { access }: Service,
  password: string,
  logger: Logger,
  isServing: () => boolean,
): Promise<void> {
  while (isServing()) {
    try {
      if (await hasAdministrator(access))
        return logger.info({}, 'the cluster has an administrator, so --initial-admin-password is not used');
      const permissions = [{ actions: ['admin'], streams: [], namespaces: [] }];
      await access.createUser(CALLER, { name: NAME, password, permissions, rateLimits: [] });
      return logger.info({ user: NAME }, 'created the first administrator');
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      if (error.code === 'LIMIT_REACHED')
        return logger.warn({ reason: error.message }, 'failed to create the first administrator');
      await sleep(LIMITS.memberRetryMs, undefined, { ref: false });
    }
  }
}

async function hasAdministrator(access: Service['access']): Promise<boolean> {
  const users = await access.users(CALLER);
  const granted = [...users, ...(await access.apiKeys(CALLER))].flatMap(({ permissions }) => permissions);
  return (
    users.some(({ name }) => name.toLowerCase() === NAME) ||
    granted.some(
      ({ actions, streams, namespaces }) => actions.includes('admin') && streams.length + namespaces.length === 0,
    )
  );
}
