import { OPERATIONS } from '../../operations/index.ts';
import { requireAnyPermission } from '../../service/index.ts';
import { listOf, object, PERMISSION } from '../openapi/response-schemas.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';

const IDENTITY = object(
  { permissions: listOf(PERMISSION) },
  {
    account: {
      ...object({ kind: { type: 'string', enum: ['key', 'user'] }, name: { type: 'string' } }),
      description: 'absent if the cluster is not secured',
    },
  },
);

export function identityRoutes(): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/identity',
      // This route has no gRPC equivalent. It is logged as ListMembers, which is also open to every authenticated
      // caller.
      OPERATIONS.listMembers,
      { id: 'getIdentity', summary: "Get the caller's account and permissions", response: IDENTITY },
      async ({ caller }) => {
        requireAnyPermission(caller);
        const { account, permissions } = caller;
        return { account: account && { kind: account.kind, name: account.name }, permissions };
      },
    ),
  ];
}
