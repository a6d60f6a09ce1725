import { parseQuery } from '../openapi/query.ts';
import type { NOTHING } from '../openapi/response-schemas.ts';
import type { OnlyDeclared, ShapeOf } from '../openapi/response-types.ts';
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
  const parameters = description.query ?? ({} as P);
  const isQueryOnly = description.query !== undefined && description.body === undefined;
  const run: Route['run'] = async (request) => {
    if (isQueryOnly) await request.body.requireEmpty(Object.keys(parameters));
    else if (method === 'DELETE' && description.body === undefined) await request.body.refuseDryRun();
    const query = parseQuery(parameters, request.query);
    const result: unknown = await handle(request as Request<NamesIn<Path>>, query);
    return result instanceof TypedResponse ? result.encoded : json(200, result);
  };
  return { method, path, operation: { call: entry.rpc, ...description }, run };
}
