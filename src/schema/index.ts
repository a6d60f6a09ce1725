/** Validates JSON values against JSON Schemas, with limits on time and memory. */

export { JsonSchema } from './json-schema.ts';
export { SchemaError } from './schema-error.ts';
export type { Violation } from './violation.ts';
