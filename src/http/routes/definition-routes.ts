import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields } from '../openapi/response-types.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';

export function definitionRoutes({ definitions }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/streams/{stream}/definitions',
      OPERATIONS.listDefinitions,
      { summary: 'List the event definitions that migrate() has recorded', response: responses.DEFINITIONS },
      async ({ caller, names }) =>
        declaredFields(responses.DEFINITIONS, { definitions: await definitions.list(caller, names) }),
    ),
  ];
}
