import type { Schema } from '../../../src/http/openapi/schema.ts';
import { apiRoutes } from '../../../src/http/routes/api-routes.ts';
import type { Operation, Route } from '../../../src/http/routes/route.ts';
import { stubService } from '../fakes/untouchable.ts';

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
export function documentedRoutes(): (Route & { readonly operation: Operation })[] {
  return apiRoutes(stubService()).flatMap((route) => {
    const { operation } = route;
    return operation === undefined || operation.isSocket === true ? [] : { ...route, operation };
  });
}

export function httpOperations(): HttpOperation[] {
  return documentedRoutes().map(({ method, path, operation }) => {
    const [type, schema] = Object.entries(operation.body ?? {})[0] ?? [];
    return {
      call: operation.call,
      method,
      path: samplePath(path),
      headers: type === undefined ? {} : { 'content-type': type },
      body: schema && JSON.stringify(minimalBody(schema)),
    };
  });
}

/** Replaces each `{parameter}` in the path with a sample value. */
export function samplePath(path: string): string {
  return path.replace(/\{\w+\}/g, '1.1');
}

export function minimalBody({ required = [], properties = {}, anyOf: [first] = [] }: Schema): Record<string, unknown> {
  if (first !== undefined) return minimalBody(first);
  const least = (schema: Schema = {}): unknown => {
    if (schema.type === 'object') return minimalBody(schema);
    return schema.type === 'array' ? [] : '/a/b';
  };
  return Object.fromEntries(required.map((key) => [key, least(properties[key])]));
}

/** Returns request bodies with `value` substituted for the whole body, or for one property or element at any depth. */
export function bodiesWith(value: string, schema: Schema, isWanted = (_: Schema) => true): string[] {
  const least = JSON.stringify(minimalBody(schema));
  const properties = [schema, ...(schema.anyOf ?? [])].flatMap((each) => Object.entries(each.properties ?? {}));
  const changed = properties.flatMap(([key, property]) =>
    bodiesWith(value, property, isWanted).map((inner) =>
      JSON.stringify({ ...JSON.parse(least), [key]: '@' }).replace('"@"', inner),
    ),
  );
  const items =
    schema.items === undefined ? [] : bodiesWith(value, schema.items, isWanted).map((inner) => `[${inner}]`);
  const others = schema.additionalProperties === undefined ? [] : [`{"/k":${value}}`];
  return [...(isWanted(schema) ? [value] : []), ...changed, ...items, ...others];
}
