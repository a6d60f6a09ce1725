import type { Caller } from '../../base/index.ts';
import { parseQuery } from '../openapi/query.ts';
import { NOTHING } from '../openapi/response-schemas.ts';
import { type Json, jsonOf, type OnlyDeclared, type ShapeOf } from '../openapi/response-types.ts';
import type { Parameters, QueryOf, Schema } from '../openapi/schema.ts';
import { json, type Method, type Operation, type Request, type Route, type RpcName } from './route.ts';
import { TypedResponse } from './typed-response.ts';

type NamesIn<Path> = Path extends `${string}{${infer Name}}${infer Rest}` ? Name | NamesIn<Rest> : never;

/** Without `encoded`, a schema that requires no field would accept any `TypedResponse` as its body. */
type ResultOf<S> = (ShapeOf<S> & { readonly encoded?: never }) | TypedResponse<ShapeOf<S>>;

type BodyOf<Result> = Result extends TypedResponse<infer Body> ? Body : Result;

/**
 * Creates the route for an entry of the operation table. The path and the schemas determine the types of the handler,
 * which returns either the body of a 200 response or a {@link TypedResponse}.
 */
export function apiRoute<
  Path extends string,
  const Result extends ResultOf<S>,
  const P extends Parameters = Record<never, never>,
  const S extends Schema = typeof NOTHING,
>(
  method: Method,
  path: Path,
  entry: { readonly rpc: RpcName },
  description: Omit<Operation, 'call' | 'query' | 'response'> & { readonly query?: P; readonly response?: S },
  handle: (
    request: Request<NamesIn<Path>>,
    query: QueryOf<P>,
  ) => Promise<Result & NoInfer<OnlyDeclared<S, BodyOf<Result>>>>,
): Route {
  return routeOf(method, path, { call: entry.rpc, ...description }, (request, query) =>
    handle(request as Request<NamesIn<Path>>, query as QueryOf<P>),
  );
}

/** Creates a route whose only input is its path. It passes the path's parameters to a use case. */
type PathRoute<Result> = <Path extends string>(
  method: Method,
  path: Path,
  entry: { readonly rpc: RpcName },
  summary: string,
  call: (caller: Caller, names: Request<NamesIn<Path>>['names']) => Promise<Result>,
) => Route;

/** Returns the {@link PathRoute} for the use cases with one type of result. */
export function pathRouteFor<S extends Schema, Result>(
  response: S,
  toJson: (result: Result) => Json<S>,
): PathRoute<Result> {
  return (method, path, entry, summary, call) =>
    routeOf(method, path, { call: entry.rpc, summary, response }, async ({ caller, names }) =>
      toJson(await call(caller, names as Request<NamesIn<typeof path>>['names'])),
    );
}

/** The {@link PathRoute} for use cases without a result. */
export const emptyRoute: PathRoute<void> = pathRouteFor(NOTHING, () => jsonOf(NOTHING, {}));

function routeOf(
  method: Method,
  path: string,
  operation: Operation,
  handle: (request: Request, query: unknown) => Promise<unknown>,
): Route {
  const parameters = operation.query ?? {};
  const isQueryOnly = operation.query !== undefined && operation.body === undefined;
  const run: Route['run'] = async (request) => {
    if (isQueryOnly) await request.body.requireEmpty(Object.keys(parameters));
    else if (method === 'DELETE' && operation.body === undefined) await request.body.refuseDryRun();
    const result = await handle(request, parseQuery(parameters, request.query));
    return result instanceof TypedResponse ? result.encoded : json(200, result);
  };
  return { method, path, operation, run };
}
