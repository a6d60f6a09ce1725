import { JSON_TYPE, NDJSON_TYPE } from '../events/json-texts.ts';
import type { Operation, Route } from '../routes/route.ts';
import { NOTHING, PROBLEM } from './response-schemas.ts';
import type { Schema } from './schema.ts';

const ABOUT =
  'Append, read and follow events, and administer the cluster. Any node accepts any request. A secured ' +
  'cluster requires an API key or a token. See docs/guides/websockets.md for /v1/streams/{stream}/socket, ' +
  'and docs/guides/http-appending.md for binary-mode CloudEvents. See also the [gRPC reference](protocol).';

/** Example values for path parameters. */
const EXAMPLES: Readonly<Record<string, string>> = { stream: 'default', id: '1.1' };

/** Builds the OpenAPI 3.1 document from the same schemas that the routes use to validate requests. */
export function openApiOf(routes: readonly Route[]): Record<string, unknown> {
  const paths: Record<string, Record<string, unknown>> = {};
  for (const { method, path, operation } of routes) {
    if (operation === undefined || operation.isSocket === true) continue;
    paths[path] = { ...paths[path], [method.toLowerCase()]: operationToJson(method, path, operation) };
  }
  return {
    openapi: '3.1.0',
    info: {
      title: 'Flotilla',
      version: 'v1',
      description: ABOUT,
      license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    },
    // Relative to /v1/openapi.json, so it also works under the path prefix of a reverse proxy.
    servers: [{ url: '..', description: 'The node that serves this document' }],
    paths,
    components: {
      schemas: ERROR_SCHEMAS,
      responses: ERROR_RESPONSES,
      securitySchemes: { apiKey: { type: 'http', scheme: 'bearer' } },
    },
    security: [{ apiKey: [] }, {}],
  };
}

function operationToJson(method: string, path: string, operation: Operation): Record<string, unknown> {
  const { call, summary, query = {}, headers = {}, body, response = NOTHING, otherResponses } = operation;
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
      '2XX': { description: 'Success', content: contentOf({ [JSON_TYPE]: response, ...otherResponses }) },
      ...errorResponsesOf({ method, path, ...operation }),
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
    if (type !== NDJSON_TYPE) return [type, { schema, examples: { least: { value: least } } }];
    const lines = { type: 'string', description: `one object per line, as described for ${JSON_TYPE}` };
    return [type, { schema: lines, examples: { least: { value: JSON.stringify(least) } } }];
  });
  return Object.fromEntries(bodies);
}

/** Builds a minimal valid example, so that a request can be tried without editing it first. */
function exampleOf({ examples: [example] = [], type, enum: words, minimum, ...parts }: Schema): unknown {
  if (example !== undefined) return example;
  const { items = {}, properties = {}, required = [], anyOf: [first] = [] } = parts;
  if (first !== undefined) return exampleOf(first);
  if (type === 'object') return Object.fromEntries(required.map((key) => [key, exampleOf(properties[key] ?? {})]));
  if (type === 'array') return [exampleOf(items)];
  if (type === 'integer') return minimum ?? 0;
  return type === 'boolean' ? false : (words?.[0] ?? 'example');
}

interface Call extends Operation {
  readonly method: string;
  readonly path: string;
}

const always = (): boolean => true;
const isAppend = ({ call }: Call): boolean => call === 'EventService/Append';

/** The status, name and description of each error response, and the operations that list it. */
const FAILURES: readonly (readonly [string, string, string, (call: Call) => boolean])[] = [
  ['400', 'InvalidArgument', 'A parameter, a header or the body is invalid', always],
  ['401', 'Unauthenticated', 'The credential is missing, invalid or expired', always],
  ['403', 'PermissionDenied', 'The caller lacks a required permission', always],
  ['404', 'NotFound', 'A resource named in the path does not exist', ({ path }) => path.includes('{')],
  ['409', 'Conflict', 'The request conflicts with the current state', ({ method }) => method !== 'GET'],
  ['412', 'ConditionFailed', 'An append condition does not hold', isAppend],
  ['413', 'TooLarge', 'The body exceeds a size limit', ({ body }) => body !== undefined],
  ['416', 'PositionRemoved', 'Retention has deleted the requested events', ({ path }) => path.includes('/events')],
  ['422', 'SchemaViolation', 'An event does not satisfy a schema of the stream', isAppend],
  ['429', 'TooManyRequests', 'A rate or concurrency limit is reached; see Retry-After', always],
  ['default', 'Failure', 'Any other error', always],
];

/** The `components.responses` of the OpenAPI document. */
const ERROR_RESPONSES: Readonly<Record<string, unknown>> = Object.fromEntries(
  FAILURES.map(([, name, description]) => [
    name,
    { description, content: { 'application/problem+json': { schema: { $ref: '#/components/schemas/Problem' } } } },
  ]),
);

const ERROR_SCHEMAS: Readonly<Record<string, unknown>> = { ['Problem']: PROBLEM };

function errorResponsesOf(call: Call): Record<string, unknown> {
  const listed = FAILURES.filter(([, , , applies]) => applies(call));
  return Object.fromEntries(listed.map(([status, name]) => [status, { $ref: `#/components/responses/${name}` }]));
}
