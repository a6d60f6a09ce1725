import type { Operation } from '../routes/route.js';
import { PROBLEM } from './response-schemas.js';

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
export const ERROR_RESPONSES: Readonly<Record<string, unknown>> = Object.fromEntries(
  FAILURES.map(([, name, description]) => [
    name,
    { description, content: { 'application/problem+json': { schema: { $ref: '#/components/schemas/Problem' } } } },
  ]),
);

export const ERROR_SCHEMAS: Readonly<Record<string, unknown>> = { ['Problem']: PROBLEM };

export function errorResponsesOf(call: Call): Record<string, unknown> {
  const listed = FAILURES.filter(([, , , applies]) => applies(call));
  return Object.fromEntries(listed.map(([status, name]) => [status, { $ref: `#/components/responses/${name}` }]));
}
