import { FlotillaError, invalidArgument, LIMITS, type LogIndex } from '../../base/index.js';
import { checkProducerName, compileGlob, excerpt, SYSTEM_NAMESPACE_PREFIX } from '../../event/index.js';
import type { Decision } from '../state-machine.js';
import type { BatchBody } from './known-batches.js';

/** What the data of events has to be whose namespace matches a glob. */
export interface EventSchema {
  readonly glob: string;
  /** A JSON Schema, as text; in a change of the settings: empty to remove the one of that glob. */
  readonly schema: string;
}

/** What a stream asks of its events, and of their producer. Another object after each change. */
export interface Validation {
  /** By glob. */
  readonly schemas: readonly EventSchema[];
  /** An event that breaks a schema is kept as a dead letter; else it is refused with its batch. */
  readonly deadLetters: boolean;
  /** The name of the producer that alone may append; in a change: empty for anybody. */
  readonly writer?: string;
}

/** What is left alone stays as it is. */
export type ValidationChanges = Partial<Validation>;

/** Throws INVALID_ARGUMENT where a glob is none, or comes twice. The schemas themselves are read elsewhere. */
export function checkValidationChanges({ schemas = [], writer = '' }: ValidationChanges, field: string): void {
  if (writer !== '') checkProducerName(writer, 'writer');
  if (schemas.length > LIMITS.eventSchemas)
    throw invalidArgument(`${field}: ${schemas.length} schemas exceed the limit of ${LIMITS.eventSchemas} per change`);
  const globs = new Set<string>();
  for (const [position, { glob }] of schemas.entries()) {
    const at = `${field}[${position}].glob`;
    compileGlob(glob, at);
    if (glob.startsWith(SYSTEM_NAMESPACE_PREFIX))
      throw invalidArgument(`${at}: ${excerpt(glob)} matches system events, which cannot have a schema`);
    if (globs.has(glob)) throw invalidArgument(`${at}: ${excerpt(glob)} appears twice`);
    globs.add(glob);
  }
}

/** Undefined where a stream asks for nothing. */
export function changedValidation(
  before: Validation | undefined,
  changes: ValidationChanges | undefined,
): Validation | undefined {
  if (changes === undefined) return before;
  const schemas = new Map(before?.schemas.map(({ glob, schema }) => [glob, schema]));
  for (const { glob, schema } of changes.schemas ?? []) {
    if (schema === '') schemas.delete(glob);
    else schemas.set(glob, schema);
  }
  const deadLetters = changes.deadLetters ?? before?.deadLetters ?? false;
  const writer = changes.writer ?? before?.writer ?? '';
  if (schemas.size === 0 && !deadLetters && writer === '') return undefined;
  const sorted = [...schemas].sort(([left], [right]) => (left < right ? -1 : 1));
  const kept = sorted.map(([glob, schema]) => ({ glob, schema }));
  return { schemas: kept, deadLetters, ...(writer === '' ? {} : { writer }) };
}

/** What came of holding the events of a batch against what the stream asked for then. */
export interface BatchCheck {
  readonly validation: Validation | undefined;
  /** Why they are not taken. */
  readonly refusal?: FlotillaError | undefined;
  /** The batch as its producer has sent it, where some of its events are dead letters now. */
  readonly sent?: BatchBody | undefined;
}

/** The settings have changed since the events were looked at: look again, and propose again. */
export class OutdatedCheck extends FlotillaError {
  constructor() {
    super('NOT_READY', "the stream's validation settings changed; nothing was appended: try again");
  }
}

/**
 * A leader's decisions about what its stream asks of events. A change of that is in force for everything behind it in
 * the log, whether it has taken effect or not: what comes meanwhile waits for it.
 */
export class ValidationAdmission {
  /** The last change that was appended in this term and has not taken effect. */
  private changedAt: LogIndex | undefined;

  /** Undefined where the events were held against what is asked of them at the end of the log. */
  outdated(check: BatchCheck | undefined, inForce: Validation | undefined): Decision | undefined {
    if (this.changedAt !== undefined) return { kind: 'wait', index: this.changedAt };
    if (check?.validation === inForce) return undefined;
    return { kind: 'refuse', error: new OutdatedCheck(), isCertain: true };
  }

  /** A stream has so many schemas, and no more: they stand in each checkpoint. */
  decideChange(changes: ValidationChanges, inForce: Validation | undefined): Decision {
    if (this.changedAt !== undefined) return { kind: 'wait', index: this.changedAt };
    const { schemas = [] } = changedValidation(inForce, changes) ?? {};
    const length = schemas.reduce((sum, { schema }) => sum + schema.length, 0);
    if (schemas.length <= LIMITS.eventSchemas && length <= LIMITS.eventSchemasBytes) return { kind: 'append' };
    const message =
      `the stream would have ${schemas.length} schemas totalling ${length} characters, but the limit is ` +
      `${LIMITS.eventSchemas} schemas and ${LIMITS.eventSchemasBytes} characters; remove one first; nothing was ` +
      'changed';
    return { kind: 'refuse', error: new FlotillaError('LIMIT_REACHED', message), isCertain: true };
  }

  changed(index: LogIndex): void {
    this.changedAt = index;
  }

  applied(index: LogIndex): void {
    if (this.changedAt !== undefined && this.changedAt <= index) this.changedAt = undefined;
  }
}
