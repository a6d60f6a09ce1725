import { LIMITS } from '../../base/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { namespaceChildren, type Service } from '../../service/index.ts';
import { object, page } from '../openapi/response-schemas.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';
import { nextPath, PAGE_QUERY } from './stream-routes.ts';

const QUERY = {
  ...PAGE_QUERY,
  prefix: { type: 'string', description: 'path of a branch, such as /orders/ (default: the root)' },
  countLimit: {
    type: 'integer',
    minimum: 1,
    maximum: LIMITS.namespaceTreeScan,
    description: `stop counting a branch that has more namespaces than this (default: ${LIMITS.namespaceTreeScan})`,
  },
} as const;

const CHILD = object({
  path: { type: 'string' },
  branch: { type: 'boolean', description: 'if true, this covers all namespaces that start with the path' },
  events: { type: 'integer' },
  namespaces: { type: 'integer' },
  truncated: { type: 'boolean', description: 'the branch is too large to count, so the counts are lower bounds' },
});

export function namespaceTreeRoutes({ streams }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/streams/{stream}/namespaces/children',
      OPERATIONS.listNamespaces,
      {
        id: 'listNamespaceChildren',
        summary: 'List one level of the namespace tree, with event counts',
        response: page('children', CHILD),
        query: QUERY,
      },
      async ({ caller, names: { stream }, query: text, publicPath, signal }, query) => {
        const { prefix = '', after = '', limit = LIMITS.httpPageEvents } = query;
        const { children, hasMore } = await namespaceChildren(
          (terms) => streams.namespaces(caller, { stream, ...terms }, signal),
          { prefix, after, limit },
          query.countLimit,
        );
        const last = hasMore ? children.at(-1) : undefined;
        return {
          children: children.map(({ path, branch, events, namespaces, truncated }) => ({
            path,
            branch,
            events,
            namespaces,
            truncated,
          })),
          next: last && nextPath(publicPath, text)(last.path),
        };
      },
    ),
  ];
}
