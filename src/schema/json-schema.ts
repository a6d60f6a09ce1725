import { isDeeperThan, LIMITS, messageOf, schemaNestingProblem, type Work } from '../base/index.ts';
import { checkAssertions, loadingLibraries } from './ajv.ts';
import { TooMuchEffort } from './effort.ts';
import { SchemaError } from './schema-error.ts';
import { type Subschema, Subschemas } from './subschemas.ts';
import { Validator } from './validator.ts';
import { type Violation, violationOf } from './violation.ts';

/** A `stored` schema has already been accepted, possibly by a release that checked it differently. */
type Origin = 'new' | 'stored';

/**
 * A JSON Schema of draft-07, 2019-09 or 2020-12. Schemas and values that would exceed the work limits are rejected, so
 * neither can block the process.
 */
export class JsonSchema {
  private readonly root: Subschema;
  private readonly validator: Validator;

  /** Like the constructor, but also loads the libraries and compiles everything, in short steps. */
  static *compiling(text: string, origin: Origin): Work<JsonSchema> {
    yield* loadingLibraries();
    const schema = new JsonSchema(text, origin);
    try {
      yield* schema.validator.compiling();
    } catch (error) {
      throw schemaErrorOf(error);
    }
    return schema;
  }

  /** Throws {@link SchemaError}, which includes the location in the schema. */
  constructor(text: string, origin: Origin = 'new') {
    try {
      const document = parsed(text);
      const tooDeep = origin === 'new' ? schemaNestingProblem(document) : undefined;
      if (tooDeep !== undefined) throw new SchemaError('', tooDeep);
      const subschemas = new Subschemas(document);
      if (origin === 'new') for (const each of subschemas.all) checkAssertions(each);
      this.root = subschemas.root;
      this.validator = new Validator(subschemas, origin === 'new' ? LIMITS.patternSteps : Infinity);
    } catch (error) {
      throw schemaErrorOf(error);
    }
  }

  /** Returns undefined if the value is valid. */
  violation(value: unknown): Violation | undefined {
    if (isDeeperThan(LIMITS.schemaDepth, value))
      return violationOf(`is nested more than ${LIMITS.schemaDepth} levels deep`);
    this.validator.effort.begin();
    try {
      const failure = this.validator.evaluate(this.root, value);
      return failure === undefined ? undefined : violationOf(failure);
    } catch (error) {
      if (error instanceof TooMuchEffort) return violationOf(error.message);
      // A very large recursive type can exhaust the stack before it reaches the depth limit.
      if (error instanceof RangeError) return violationOf('is nested too deeply for this schema');
      throw error;
    }
  }
}

function schemaErrorOf(error: unknown): SchemaError {
  if (error instanceof SchemaError) return error;
  return new SchemaError('', error instanceof RangeError ? 'it is nested too deeply' : messageOf(error));
}

function parsed(text: string): unknown {
  if (text.length > LIMITS.eventSchemaBytes)
    throw new SchemaError('', `it is longer than ${LIMITS.eventSchemaBytes} characters`);
  try {
    return JSON.parse(text.replace(/^\uFEFF/, ''));
  } catch (error) {
    throw new SchemaError('', `it is not valid JSON: ${messageOf(error)}`);
  }
}
