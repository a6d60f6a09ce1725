import type { Schema } from '../../../src/http/openapi/schema.js';
import { apiRoutes } from '../../../src/http/routes/api-routes.js';
import type { Operation, Route } from '../../../src/http/routes/route.js';
import { serviceOfNobody } from '../fakes/untouchable.js';

/** An HTTP API operation, with a sample path and a minimal valid body. */
export interface HttpOperation {
  /** The name of the equivalent gRPC method. */
  readonly call: string;
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | undefined;
}

/** Returns the routes listed in the OpenAPI document, except WebSocket routes. */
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

/** Replaces each `{parameter}` in the path with a sample value. */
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
