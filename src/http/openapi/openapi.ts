import { JSON_TYPE, NDJSON_TYPE } from '../events/json-texts.js';
import type { Operation, Route } from '../routes/route.js';
import { NOTHING, PROBLEM } from './answer-schemas.js';
import type { Schema } from './schema.js';

const ABOUT =
  'Append, read and follow events, and administer the cluster. Any node accepts any request. A secured ' +
  'cluster requires an API key or a token. See docs/guides/websockets.md for /v1/streams/{stream}/socket, ' +
  'and docs/guides/http.md for binary-mode CloudEvents. See also the [gRPC reference](protocol).';

/** Of names in a path. */
const EXAMPLES: Readonly<Record<string, string>> = { stream: 'default', id: '1.1' };

/** The OpenAPI 3.1 document of these routes, made of the schemas by which they check what comes in. */
export function openApiOf(routes: readonly Route[]): Record<string, unknown> {
  const paths: Record<string, Record<string, unknown>> = {};
  for (const { method, path, operation } of routes) {
    if (operation === undefined || operation.isSocket === true) continue;
    paths[path] = { ...paths[path], [method.toLowerCase()]: operationToJson(path, operation) };
  }
  return {
    openapi: '3.1.0',
    info: { title: 'Flotilla', version: 'v1', description: ABOUT },
    paths,
    components: { securitySchemes: { apiKey: { type: 'http', scheme: 'bearer' } } },
    security: [{ apiKey: [] }, {}],
  };
}

function operationToJson(path: string, operation: Operation): Record<string, unknown> {
  const { call, summary, query = {}, headers = {}, body, answer = NOTHING, otherAnswers } = operation;
  const [service = '', name = call] = call.split('/');
  const { id = name.charAt(0).toLowerCase() + name.slice(1) } = operation;
  const names = [...path.matchAll(/\{(\w+)\}/g)].map(([, each = '']) => each);
  const parameters = [
    ...names.map((each) => parameterOf(each, 'path', { type: 'string', examples: [EXAMPLES[each] ?? 'example'] })),
    ...Object.entries(query).map(([each, schema]) => parameterOf(each, 'query', schema)),
    ...Object.entries(headers).map(([each, schema]) => parameterOf(each, 'header', schema)),
  ];
  return {
    operationId: id,
    tags: [service.replace('Service', '')],
    summary,
    parameters,
    ...(body && { requestBody: { required: true, content: bodiesOf(body) } }),
    responses: {
      '2XX': { description: 'done', content: contentOf({ [JSON_TYPE]: answer, ...otherAnswers }) },
      default: { description: 'Error response', content: contentOf({ 'application/problem+json': PROBLEM }) },
    },
  };
}

function parameterOf(name: string, place: 'path' | 'query' | 'header', schema: Schema): Record<string, unknown> {
  return { name, in: place, required: place === 'path', description: schema.description, schema };
}

function contentOf(schemas: Readonly<Record<string, Schema>>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(schemas).map(([type, schema]) => [type, { schema }]));
}

function bodiesOf(schemas: Readonly<Record<string, Schema>>): Record<string, unknown> {
  const bodies = Object.entries(schemas).map(([type, schema]) => {
    const least = exampleOf(schema);
    const value = type === NDJSON_TYPE ? JSON.stringify(least) : least;
    return [type, { schema, examples: { least: { value } } }];
  });
  return Object.fromEntries(bodies);
}

/** The least that passes, so that nobody who tries a call has to take anything out first. */
function exampleOf({ examples: [example] = [], type, enum: words, minimum, ...parts }: Schema): unknown {
  if (example !== undefined) return example;
  const { items = {}, properties = {}, required = [], anyOf: [first] = [] } = parts;
  if (first !== undefined) return exampleOf(first);
  if (type === 'object') return Object.fromEntries(required.map((key) => [key, exampleOf(properties[key] ?? {})]));
  if (type === 'array') return [exampleOf(items)];
  if (type === 'integer') return minimum ?? 0;
  return type === 'boolean' ? false : (words?.[0] ?? 'example');
}
