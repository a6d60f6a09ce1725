import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import type { FlotillaClient, FlotillaError } from '../../src/client/index.ts';
import { until } from '../support/until.ts';

/** Fails if the fixture of a new release has an expected property that no test checks yet. */
export function assertNoOtherKeys(others: object): void {
  assert.deepEqual(Object.keys(others), [], 'no test checks these keys of the fixture');
}

/** Asserts that the consumer group delivers these events, in any order, and then has no lag. */
export async function assertDelivers(client: FlotillaClient, name: string, ids: readonly string[]): Promise<void> {
  const delivered: string[] = [];
  for await (const delivery of client.group(name).deliveries()) {
    delivered.push(delivery.event.id);
    await delivery.acknowledge();
    if (delivered.length === ids.length) break;
  }
  assert.deepEqual(delivered.sort(), ids);
  await until(`${name} has nothing pending`, async () => (await client.group(name).info()).lag === 0);
}

/** Asserts deep equality, but allows extra keys in `actual`. */
export function assertContains(actual: unknown, expected: unknown): void {
  assert.deepEqual(restricted(actual, expected), expected);
}

/** Returns `accepted`, or the code of the call's error. */
export async function outcomeOf(call: Promise<unknown>): Promise<string> {
  return await call.then(
    () => 'accepted',
    ({ code }: FlotillaError) => code,
  );
}

/** Converts dates to the strings that the JSON files hold. */
export function asJson(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value));
}

function restricted(actual: unknown, shape: unknown): unknown {
  if (Array.isArray(actual) && Array.isArray(shape)) return actual.map((each, at) => restricted(each, shape[at]));
  if (!isObject(actual) || !isObject(shape) || Object.keys(shape).length === 0) return actual;
  return Object.fromEntries(Object.keys(shape).map((key) => [key, restricted(actual[key], shape[key])]));
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

export function digest(lines: readonly string[]): string {
  return createHash('sha256')
    .update(lines.map((line) => `${line}\n`).join(''))
    .digest('hex');
}
