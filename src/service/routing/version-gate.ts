import { requireAnyPermission } from '../auth/authorize.js';
import { type MembersView, requireCluster } from '../cluster/members.js';
import type { LeaderCall } from './leader-calls.js';

export type VersionView = () => Pick<MembersView, 'cluster'>;

/**
 * Rejects a call with UPGRADE_NEEDED until a cluster version is active, before it can be forwarded to an older leader.
 * `featureOf` names the new feature that a request uses, if any.
 */
export function sinceVersion<Request, Answer>(
  version: number,
  view: VersionView,
  featureOf: (request: Request) => string | undefined,
  call: LeaderCall<Request, Answer>,
): LeaderCall<Request, Answer> {
  return async (caller, request, signal) => {
    requireAnyPermission(caller);
    const feature = featureOf(request);
    if (feature !== undefined) await requireCluster(view()).requireVersion(version, feature);
    return await call(caller, request, signal);
  };
}
