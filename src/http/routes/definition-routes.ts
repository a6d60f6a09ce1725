import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';

export function definitionRoutes({ definitions }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/streams/{stream}/definitions',
      OPERATIONS.listDefinitions,
      { summary: 'List the event definitions that migrate() has recorded', response: responses.DEFINITIONS },
      async ({ caller, names: { stream } }) => ({
        definitions: (await definitions.list(caller, { stream })).map((each) => ({
          template: each.template,
          version: each.version,
          compatibleSince: each.compatibleSince,
          type: each.type,
          orderBy: each.orderBy,
          tags: each.tags.map(({ name, completeThrough, pending, removed }) => ({
            name,
            completeThrough,
            pending,
            removed,
          })),
        })),
      }),
    ),
  ];
}
