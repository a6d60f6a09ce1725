import { FlotillaError, invalidArgument, LIMITS, type LogIndex } from '../../base/index.ts';
import { checkProducerName, compileGlob, excerpt, SYSTEM_NAMESPACE_PREFIX } from '../../event/index.ts';
import type { Decision } from '../state-machine.ts';
import type { BatchBody } from './known-batches.ts';

/** The schema for the data of events whose namespace matches a glob. */
export interface EventSchema {
  readonly glob: string;
  /** A JSON Schema as text. In a settings change, an empty string removes the glob's schema. */
  readonly schema: string;
  /** As in a stored filter. The leader sets it. */
  readonly guardsDots?: true;
}

/** A stream's restrictions on events and producers. Each change replaces the object. */
export interface Validation {
  /** Sorted by glob. */
  readonly schemas: readonly EventSchema[];
  /** Whether an event that violates a schema is stored as a dead letter. Otherwise its whole batch is rejected. */
  readonly deadLetters: boolean;
  /** The name of the only producer that may append. In a settings change, an empty string removes the restriction. */
  readonly writer?: string;
}

/** A partial update. Omitted fields are unchanged. */
export type ValidationChanges = Partial<Validation>;

/** Throws INVALID_ARGUMENT if a glob is invalid or duplicated. The schemas themselves are checked elsewhere. */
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

/** Applies changes to the validation settings. Returns undefined if no restriction remains. */
export function changedValidation(
  before: Validation | undefined,
  changes: ValidationChanges | undefined,
): Validation | undefined {
  if (changes === undefined) return before;
  const schemas = new Map(before?.schemas.map((entry) => [entry.glob, entry]));
  for (const { glob, schema, guardsDots } of changes.schemas ?? []) {
    if (schema === '') schemas.delete(glob);
    else schemas.set(glob, { glob, schema, ...(guardsDots && { guardsDots }) });
  }
  const deadLetters = changes.deadLetters ?? before?.deadLetters ?? false;
  const writer = changes.writer ?? before?.writer ?? '';
  if (schemas.size === 0 && !deadLetters && writer === '') return undefined;
  const kept = [...schemas.values()].sort((left, right) => (left.glob < right.glob ? -1 : 1));
  return { schemas: kept, deadLetters, ...(writer === '' ? {} : { writer }) };
}

/** The result of validating a batch against the settings that were current at the time. */
export interface BatchCheck {
  readonly validation: Validation | undefined;
  /** Set if the batch is rejected. */
  readonly refusal?: FlotillaError | undefined;
  /** The batch as the producer sent it. Set if some of its events were turned into dead letters. */
  readonly sent?: BatchBody | undefined;
}

/**
 * Reports that the validation settings changed after a batch was validated. The caller must validate it again and
 * retry.
 */
export class OutdatedCheck extends FlotillaError {
  constructor() {
    super('NOT_READY', "the stream's validation settings changed; nothing was appended: try again");
  }
}

/**
 * Enforces validation settings on the leader. A change governs all later records in the log even before it is applied,
 * so commands that arrive in the meantime wait for it.
 */
export class ValidationAdmission {
  /** The index of the last unapplied settings change of this term. */
  private changedAt: LogIndex | undefined;

  /** Returns undefined if the batch was validated against the latest settings in the log. */
  outdated(check: BatchCheck | undefined, current: Validation | undefined): Decision | undefined {
    if (this.changedAt !== undefined) return { kind: 'wait', index: this.changedAt };
    if (check?.validation === current) return undefined;
    return { kind: 'refuse', error: new OutdatedCheck(), isCertain: true };
  }

  /** Limits the number and size of schemas, because every checkpoint stores them. */
  decideChange(changes: ValidationChanges, current: Validation | undefined): Decision {
    if (this.changedAt !== undefined) return { kind: 'wait', index: this.changedAt };
    const { schemas = [] } = changedValidation(current, changes) ?? {};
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
