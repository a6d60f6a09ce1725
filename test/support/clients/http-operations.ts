import type { Schema } from '../../../src/http/openapi/schema.js';
import { apiRoutes } from '../../../src/http/routes/api-routes.js';
import type { Operation, Route } from '../../../src/http/routes/route.js';
import { serviceOfNobody } from '../fakes/untouchable.js';

/** What can be asked of the API over HTTP, each with a path and the least that passes for a body. */
export interface HttpOperation {
  /** The same call over gRPC. */
  readonly call: string;
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | undefined;
}

/** Those that the OpenAPI document tells of. */
export function routesOfNobody(): (Route & { readonly operation: Operation })[] {
  return apiRoutes(serviceOfNobody()).flatMap((route) => {
    const { operation } = route;
    return operation === undefined || operation.isSocket === true ? [] : { ...route, operation };
  });
}

export function httpOperations(): HttpOperation[] {
  return routesOfNobody().map(({ method, path, operation }) => {
    const [type, schema] = Object.entries(operation.body ?? {})[0] ?? [];
    return {
      call: operation.call,
      method,
      path: pathLike(path),
      headers: type === undefined ? {} : { 'content-type': type },
      body: schema && JSON.stringify(leastOf(schema)),
    };
  });
}

/** With something in place of each name in braces. */
export function pathLike(path: string): string {
  return path.replace(/\{\w+\}/g, '1.1');
}

export function leastOf({ required = [], properties = {}, anyOf: [first] = [] }: Schema): Record<string, unknown> {
  if (first !== undefined) return leastOf(first);
  const least = (schema: Schema = {}): unknown => {
    if (schema.type === 'object') return leastOf(schema);
    return schema.type === 'array' ? [] : '/a/b';
  };
  return Object.fromEntries(required.map((key) => [key, least(properties[key])]));
}
