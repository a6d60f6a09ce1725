import { shorten } from '../event/index.ts';

/** Thrown if a schema is invalid, unsupported or too expensive to evaluate. */
export class SchemaError extends Error {
  /** `pointer` is the location in the schema, as a JSON pointer. */
  constructor(pointer: string, why: string) {
    super(`at "${shorten(pointer, 256)}": ${shorten(why, 512)}`);
  }
}
