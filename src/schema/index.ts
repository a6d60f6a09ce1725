/** Validates JSON values against JSON Schemas, with limits on time and memory. */

export { JsonSchema } from './json-schema.js';
export { SchemaError } from './schema-error.js';
export type { Violation } from './violation.js';
