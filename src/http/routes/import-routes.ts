import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { apiRoute, emptyRoute } from './api-route.ts';
import type { Route } from './route.ts';

const IMPORTS = '/v1/streams/{stream}/imports';

export function importRoutes({ imports }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      IMPORTS,
      OPERATIONS.listImports,
      { summary: 'List the named imports', response: responses.IMPORTS },
      async ({ caller, names: { stream } }) => {
        const listed = await imports.list(caller, { stream, name: '' });
        return {
          imports: listed.imports.map(({ name, cursor, count, updatedMs }) => ({
            name,
            cursorJson: cursor,
            count,
            updatedAt: new Date(updatedMs).toISOString(),
          })),
        };
      },
    ),
    emptyRoute(
      'DELETE',
      `${IMPORTS}/{name}`,
      OPERATIONS.deleteImport,
      "Delete an import's cursor and keep its events",
      imports.delete,
    ),
  ];
}
