/** Hashes schemas and tag functions without using their source text, which bundlers change. */
import { createHash } from 'node:crypto';
import type { EventKind } from '../event-kind.ts';
import type { StandardSchema } from '../standard-schema.ts';
import { isFromParameters, traceTags } from '../tag-trace.ts';

export function hashOf(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('base64url').slice(0, 11);
}

interface StandardJsonSchema {
  readonly vendor: string;
  readonly jsonSchema?: { input(options: object): unknown };
}

/** Empty if the library cannot describe the schema. No description includes custom checks. */
export function schemaHashOf(schema: StandardSchema): string {
  const { vendor, jsonSchema }: StandardJsonSchema = schema['~standard'];
  try {
    const options = {
      target: 'draft-2020-12',
      ...(vendor === 'zod' && { libraryOptions: { unrepresentable: 'any' } }),
    };
    // Hash a Valibot schema directly, because it is plain data.
    const description = jsonSchema?.input(options) ?? (vendor === 'valibot' ? schema : undefined);
    if (description === undefined) return '';
    // Ignore the values of defaults, because a generated one differs in each process.
    return hashOf(JSON.stringify(description, (key, value) => (key === 'default' ? true : value)));
  } catch {
    return '';
  }
}

/**
 * For each tag name, a hash of the operations that give its value. It reveals a change that only rare events would
 * show, but can be incomplete, so stored events remain the evidence.
 */
export function derivationsOf({ tags }: EventKind): ReadonlyMap<string, string> {
  return new Map([...((tags && traceTags(tags)) ?? [])].map(([name, operations]) => [name, hashOf(operations)]));
}

/** Whether an upcast that no migration has run may give a tag another value. No trace shows what an upcast does. */
export function hasNewUpcast({ tags, versions }: EventKind, name: string, recordedVersion: number): boolean {
  return tags !== undefined && versions.current > recordedVersion && !isFromParameters(tags, name);
}

const TEXT_TRAITS = [/^$/, /\p{Lu}/u, /^\s|\s$/, /[^ -~]/];

/** Equal for values that a schema or a tag function is likely to treat alike. */
export function shapeOf(value: unknown, depth = 3): string {
  if (typeof value === 'string') return TEXT_TRAITS.map((trait) => Number(trait.test(value))).join('');
  if (typeof value === 'number') return `${Math.sign(value)}${Number.isInteger(value)}`;
  if (value === null || typeof value === 'boolean') return String(value);
  if (typeof value !== 'object' || depth === 0 || ArrayBuffer.isView(value)) return typeof value;
  if (Array.isArray(value)) return `[${Math.min(value.length, 2)}${shapeOf(value[0], depth - 1)}]`;
  return `{${Object.entries(value).map(([key, each]) => `${key}:${shapeOf(each, depth - 1)}`)}}`;
}
