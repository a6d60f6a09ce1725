/**
 * Stores the values that have a schema. A reader applies its own schema to the stored value, so what is stored must be
 * a value from which the schema gives the same output again. That output is kept as `accepted` if it differs, for a
 * reader whose schema refuses the value.
 */
import { isDeepStrictEqual } from 'node:util';
import { invalidArgument, messageOf } from '../../base/index.ts';
import {
  type Annotations,
  decode,
  encode,
  type InputVerdict,
  type RunRecord,
  type StoredValue,
} from '../../tasks/index.ts';
import { type StandardSchema, validate, withDateAdvice } from '../options/standard-schema.ts';

/** Returns the data of a `start`, which is plain JSON. Throws INVALID_ARGUMENT, which names `field`. */
export function storedInput(value: unknown, field: string, schema: StandardSchema | undefined): unknown {
  try {
    const wanted = outputFor(value, schema);
    let problem: unknown;
    for (const candidate of candidatesFor(value, wanted, schema)) {
      const stored = throughJson(candidate);
      problem = problemOf({ value: stored }, wanted, schema);
      if (problem === undefined) return stored;
    }
    throw problem;
  } catch (error) {
    throw invalidArgument(`${field}: ${messageOf(error)}`);
  }
}

/** Throws if the schema refuses the value, or if it cannot be encoded. */
export function storedOutput(value: unknown, schema: StandardSchema | undefined): StoredValue {
  if (schema === undefined) return encode(value);
  const wanted = validate(schema, value);
  return withAccepted(candidatesFor(value, wanted, schema).map(encode), wanted, schema);
}

/** Returns the handler's input, and what the record must store so that every replay gets the same. */
export function acceptInput(record: RunRecord, schema: StandardSchema | undefined): [unknown, InputVerdict] {
  const stored = { value: record.input, accepted: record.accepted };
  if (schema === undefined || stored.accepted?.isFinal) return [readValue(stored, schema), { kind: 'accepted' }];
  let wanted: unknown;
  try {
    wanted = validate(schema, decode(stored));
  } catch (error) {
    // A value that the run has accepted does not become invalid by waiting.
    if (record.isAccepted || record.steps.length > 0) return [acceptedOf(stored), { kind: 'accepted' }];
    return [undefined, { kind: 'refused', error: { name: 'Permanent', message: `input: ${messageOf(error)}` } }];
  }
  const isPlain = differenceOf(wanted, stored.value, '') === undefined;
  const candidates = completionsOf(decode(stored), wanted, schema);
  const { value, accepted } = isPlain
    ? { value: stored.value, accepted: undefined }
    : withAccepted(
        candidates.map((candidate) => ({ value: throughJson(candidate) })),
        wanted,
        schema,
      );
  const changes = {
    ...(!isSameJson(value, stored.value) && { input: value }),
    ...(!isSameJson(accepted, stored.accepted) && { accepted }),
  };
  return [accepted?.isFinal ? acceptedOf({ value, accepted }) : wanted, { kind: 'accepted', changes }];
}

/** A value that the schema refuses is returned as its writer has accepted it. */
export function readValue(stored: StoredValue, schema: StandardSchema | undefined): unknown {
  if (schema === undefined) return decode(stored);
  try {
    return stored.accepted?.isFinal ? acceptedOf(stored) : validate(schema, decode(stored));
  } catch {
    return acceptedOf(stored);
  }
}

function acceptedOf(stored: StoredValue): unknown {
  return decode(stored.accepted === undefined ? stored : { value: stored.value, ...stored.accepted });
}

function outputFor(value: unknown, schema: StandardSchema | undefined): unknown {
  return schema === undefined ? value : validate(schema, value);
}

/** The schema's output comes first, because it has the defaults filled in and the unknown keys removed. */
function* candidatesFor(value: unknown, wanted: unknown, schema: StandardSchema | undefined): Generator<unknown> {
  yield wanted;
  if (wanted !== value) yield* completionsOf(value, wanted, schema);
}

/** A default that is transformed must not be filled in, so the second candidate has only those that vary. */
function* completionsOf(value: unknown, wanted: unknown, schema: StandardSchema | undefined): Generator<unknown> {
  yield withDefaults(value, wanted, undefined);
  yield withDefaults(value, wanted, outputFor(value, schema));
}

/**
 * Chooses the first candidate that gives `wanted` again. If there is none, as for a random transform, that is final.
 */
function withAccepted(candidates: Iterable<StoredValue>, wanted: unknown, schema: StandardSchema): StoredValue {
  const output = encode(wanted);
  let stored: StoredValue = {};
  for (stored of candidates)
    if (problemOf(stored, wanted, schema) === undefined) return { ...stored, accepted: changeOf(stored, output) };
  return { ...stored, accepted: { ...changeOf(stored, output), types: output.types, isFinal: true } };
}

function changeOf(stored: StoredValue, output: StoredValue): Annotations['accepted'] {
  if (!isSameJson(stored.value, output.value)) return output;
  return isSameJson(stored.types, output.types) ? undefined : { types: output.types };
}

/** Says why a reader would not get `wanted`. */
function problemOf(stored: StoredValue, wanted: unknown, schema: StandardSchema | undefined): unknown {
  try {
    return differenceOf(wanted, outputFor(decode(stored), schema), '');
  } catch (error) {
    return withDateAdvice(error);
  }
}

/** Adds the parts that only the schema's output has, except those that are the same in `repeated`. */
function withDefaults(value: unknown, output: unknown, repeated: unknown): unknown {
  if (value === undefined) return isSameJson(output, repeated) ? undefined : output;
  if (!isContainer(value) || !isContainer(output) || Array.isArray(value) !== Array.isArray(output)) return value;
  const other = isContainer(repeated) ? repeated : {};
  const completed = (key: string): unknown => withDefaults(partOf(value, key), partOf(output, key), partOf(other, key));
  if (Array.isArray(value)) return value.map((_, at) => completed(`${at}`));
  return Object.fromEntries(keysOf(value, output).map((key) => [key, completed(key)]));
}

function throughJson(value: unknown): unknown {
  const text = JSON.stringify(value, (_, part: unknown) => (typeof part === 'bigint' ? String(part) : part));
  return text === undefined ? undefined : JSON.parse(text);
}

function isSameJson(one: unknown, other: unknown): boolean {
  return differenceOf(one, other, '') === undefined;
}

/** Describes the first part in which a value and its copy differ. Like JSON, it treats an undefined part as absent. */
function differenceOf(value: unknown, copy: unknown, path: string): string | undefined {
  if (value === copy) return undefined;
  if (!isContainer(value) || !isContainer(copy) || Array.isArray(value) !== Array.isArray(copy)) {
    if (isDeepStrictEqual(value, copy)) return undefined;
    const kind =
      typeof value === 'object' ? value?.constructor?.name : typeof value === 'number' ? value : typeof value;
    return `${path.slice(1) || 'the value'} (${kind}) does not survive JSON; use a string, a plain object or undefined`;
  }
  for (const key of keysOf(value, copy)) {
    const [part, copied] = [partOf(value, key), partOf(copy, key)];
    // In an array, JSON turns undefined into null.
    if (Array.isArray(value) && Number(key) < value.length && part === undefined && copied === null) continue;
    const difference = differenceOf(part, copied, `${path}.${key}`);
    if (difference !== undefined) return difference;
  }
  return undefined;
}

function keysOf(one: object, other: object): string[] {
  return [...Object.keys(one), ...Object.keys(other).filter((key) => !Object.hasOwn(one, key))];
}

function partOf(container: object, key: string): unknown {
  return Object.hasOwn(container, key) ? Reflect.get(container, key) : undefined;
}

/** Compares no prototypes, because a test runner can give its tests their own `Object`. */
function isContainer(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  return Array.isArray(value) || Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;
}
