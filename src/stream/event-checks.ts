import { actorId, counter, FlotillaError, invalidArgument, LIMITS, messageOf, type Work } from '../base/index.js';
import { compileGlob, type EventId, excerpt, type Glob, namespaceProblem } from '../event/index.js';
import {
  type BatchCheck,
  checkValidationChanges,
  type EventSchema,
  type Validation,
  type ValidationChanges,
} from '../machine/stream/index.js';
import { JsonSchema, loadingOnVersion3, SchemaError } from '../schema/index.js';
import {
  type BodyReader,
  decodePayload,
  isJsonType,
  isNameless,
  openingBody,
  type PackedBody,
  packBody,
} from '../wire/index.js';
import { inTurns, type ReadTurns } from './read-turns.js';
import type { StreamGroup } from './stream-group.js';
import { shortReason, systemCopy } from './system-copy.js';

interface CompiledSchema {
  readonly glob: Glob;
  readonly text: string;
  readonly schema: JsonSchema;
}

/** A batch that was looked at, and what of it is to be appended. */
export interface CheckedBatch extends BatchCheck {
  readonly body: PackedBody;
}

export interface EventChecksOptions {
  readonly group: StreamGroup;
  readonly turns: ReadTurns;
}

/**
 * Holds the events of batches against what their stream asks of them, on its leader: so the verdict is one, and rests
 * on the settings that stand before the batch in the log. It looks at one batch at a time, and
 * takes a part of each turn of the event loop.
 */
export class EventChecks {
  private readonly group: StreamGroup;
  private readonly turns: ReadTurns;
  /** What {@link compiled} was made of. */
  private validation: Validation | undefined;
  private compiled: readonly CompiledSchema[] = [];

  constructor({ group, turns }: EventChecksOptions) {
    this.group = group;
    this.turns = turns;
  }

  /** Whether a batch has to be looked at. */
  areNeededFor({ body }: PackedBody): boolean {
    const { role, state } = this.group;
    return (role === 'leader' && state.machine.validation !== undefined) || isNameless(body);
  }

  /** Throws INVALID_ARGUMENT where one of the schemas is none, or asks for what has no bound. */
  async checkSchemas({ schemas = [] }: ValidationChanges, field: string): Promise<void> {
    await inTurns(this.turns, compilingNew(schemas, field));
  }

  /** Whether one of these schemas needs cluster version 4. Throws INVALID_ARGUMENT if no version accepts it. */
  async needVersion4(changes: ValidationChanges): Promise<boolean> {
    checkValidationChanges(changes, 'schemas');
    await this.checkSchemas(changes, 'schemas');
    for (const { schema } of changes.schemas ?? [])
      if (schema !== '' && !(await inTurns(this.turns, loadingOnVersion3(schema)))) return true;
    return false;
  }

  /** `isStored`: else none of its events is kept as a dead letter. */
  async check(body: PackedBody, isStored = true): Promise<CheckedBatch> {
    if (this.group.role !== 'leader') return { validation: ELSEWHERE, body };
    const { validation } = this.group.state.machine;
    if (validation !== this.validation) {
      this.compiled = await inTurns(this.turns, compiling(validation?.schemas ?? [], this.compiled));
      this.validation = validation;
    }
    if (this.compiled.length === 0 && !isNameless(body.body)) return { validation, body };
    const keepsDeadLetters = isStored && validation?.deadLetters === true;
    return { validation, ...(await inTurns(this.turns, checking(body, this.compiled, keepsDeadLetters))) };
  }
}

/** Never in force: a node that comes to lead the stream only now has to look at the batch again. */
const ELSEWHERE: Validation = { schemas: [], deadLetters: false };

function* compilingNew(schemas: readonly EventSchema[], field: string): Work<void> {
  for (const [position, { schema }] of schemas.entries()) {
    yield;
    if (schema === '') continue;
    try {
      yield* JsonSchema.compiling(schema, 'new');
    } catch (cause) {
      if (!(cause instanceof SchemaError)) throw cause;
      throw invalidArgument(`${field}[${position}].schema: ${cause.message}`, { cause });
    }
  }
}

/** Once for each change of the settings; what was there before is not compiled again. */
function* compiling(schemas: readonly EventSchema[], known: readonly CompiledSchema[]): Work<CompiledSchema[]> {
  const compiled: CompiledSchema[] = [];
  for (const { glob, schema: text } of schemas) {
    yield;
    const schema = known.find((each) => each.text === text)?.schema ?? (yield* compilingStored(glob, text));
    compiled.push({ glob: compileGlob(glob), text, schema });
  }
  return compiled;
}

/** One that some leader has taken: where this node does not, that was a newer one. */
function* compilingStored(glob: string, text: string): Work<JsonSchema> {
  try {
    return yield* JsonSchema.compiling(text, 'stored');
  } catch (cause) {
    const message = `the schema of ${excerpt(glob)} is not supported: ${messageOf(cause)}; upgrade this node`;
    throw new FlotillaError('UPGRADE_NEEDED', message, { cause });
  }
}

/** Below it are the events that broke a schema, each under the namespace that it was sent with. */
const DEAD_LETTERS = '/$dead';

/** A batch's body has no ids: its events get theirs when it is appended. */
const NO_ID: EventId = { counter: counter(1), actor: actorId(1) };

/** An event that is not what a schema asks for, or has no namespace. */
interface Broken {
  readonly position: number;
  /** Such as `data at "/total" must be >= 0 (schema for "/orders/**")`. */
  readonly reason: string;
}

const NAMELESS = `namespace: ${namespaceProblem('')}`;

function* checking(
  sent: PackedBody,
  schemas: readonly CompiledSchema[],
  keepsDeadLetters: boolean,
): Work<Omit<CheckedBatch, 'validation'>> {
  const reader = yield* openingBody(sent.body);
  const broken: Broken[] = [];
  for (const each of breaking(reader, schemas)) {
    if (each === undefined) {
      yield;
      continue;
    }
    broken.push(each);
    if (!keepsDeadLetters || broken.length > LIMITS.deadLettersPerBatch) break;
  }
  const [first] = broken;
  if (first === undefined) return { body: sent };
  const areTooMany = broken.length > LIMITS.deadLettersPerBatch;
  if (keepsDeadLetters && !areTooMany) return { body: withDeadLetters(reader, broken), sent };
  const why = areTooMany ? `, and the batch exceeds the limit of ${LIMITS.deadLettersPerBatch} dead letters` : '';
  const message = `events[${first.position}].${first.reason}${why}; nothing was appended`;
  const code = first.reason === NAMELESS ? 'INVALID_ARGUMENT' : 'SCHEMA_VIOLATION';
  return { body: sent, refusal: new FlotillaError(code, message) };
}

/** The events that can't be taken as they are, and undefined wherever others may have their turn. */
function* breaking(body: BodyReader, schemas: readonly CompiledSchema[]): Generator<Broken | undefined, void, void> {
  /** Undefined for the empty one. */
  const ofNamespaces: (CompiledSchema[] | undefined)[] = [];
  for (const namespace of body.namespaces) {
    ofNamespaces.push(namespace === '' ? undefined : schemas.filter(({ glob }) => glob.matches(namespace)));
    yield;
  }
  if (ofNamespaces.every((asked) => asked?.length === 0)) return;
  for (let position = 0; position < body.count; position++) {
    const asked = ofNamespaces[body.namespaceIndexOf(position)];
    if (asked?.length === 0) continue;
    const reason = asked === undefined ? NAMELESS : reasonAgainst(body, position, asked);
    yield reason === undefined ? undefined : { position, reason };
  }
}

function reasonAgainst(body: BodyReader, position: number, schemas: readonly CompiledSchema[]): string | undefined {
  const value = jsonOf(body, position);
  for (const { glob, schema } of schemas) {
    const why = 'problem' in value ? value.problem : violationOf(schema, value.json);
    if (why !== undefined) return `data ${why} (schema for ${excerpt(glob.pattern)})`;
  }
  return undefined;
}

function violationOf(schema: JsonSchema, json: unknown): string | undefined {
  const violation = schema.violation(json);
  return violation && `at ${excerpt(violation.pointer)} ${violation.reason}`;
}

/** The same batch: each event at its place, and those that are broken as dead letters. */
function withDeadLetters(body: BodyReader, broken: readonly Broken[]): PackedBody {
  const reasons = new Map(broken.map(({ position, reason }) => [position, reason]));
  const events = Array.from({ length: body.count }, (_, position) => {
    const event = body.eventAt(position, NO_ID, 0);
    const reason = reasons.get(position);
    // A delay stays relative, because the batch has no timestamp yet.
    if (reason === undefined)
      return event.deliverAt ? { ...event, deliverAt: undefined, ...body.scheduleOf(position) } : event;
    return systemCopy(DEAD_LETTERS, event, { 'dead-namespace': event.namespace, 'dead-reason': shortReason(reason) });
  });
  return packBody(events);
}

/** Where a batch has dead letters. */
export function deadLettersIn(body: BodyReader): number[] {
  const positions: number[] = [];
  for (let position = 0; position < body.count; position++) {
    const namespace = body.namespaceOf(position);
    if (namespace === DEAD_LETTERS || namespace.startsWith(`${DEAD_LETTERS}/`)) positions.push(position);
  }
  return positions;
}

/** An event without a content type is taken for JSON. */
function jsonOf(body: BodyReader, position: number): { readonly json: unknown } | { readonly problem: string } {
  const contentType = body.contentTypeOf(position) ?? 'application/json';
  if (!isJsonType(contentType)) return { problem: `must be JSON, not ${excerpt(contentType)}` };
  const data = body.dataOf(position);
  if (data.byteLength > LIMITS.schemaDataBytes)
    return { problem: `must have at most ${LIMITS.schemaDataBytes} bytes, not ${data.byteLength}` };
  try {
    return { json: decodePayload(data, contentType) };
  } catch (error) {
    return { problem: `must be JSON: ${messageOf(error)}` };
  }
}
