/**
 * Relayed calls carry serialized service types, so their names and properties are part of the peer protocol. These
 * tests compare the messages of this checkout with recorded bytes. See record-relays.ts.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { deserialize } from 'node:v8';
import { ROOT, recordPath, releases } from '../../scripts/compat/records.ts';
import { decodePlainData, encodePlainData } from '../../src/codecs/index.ts';
import { OPERATIONS, type Operation } from '../../src/operations/index.ts';
import { type RecordedCall, recordRelayedCalls } from './relay-scenario.ts';

const current = await recordRelayedCalls();

const CURRENT_PATH = join(ROOT, 'test/compat/relays.jsonl');

/** Properties whose values are enumerations, and so part of the protocol too. */
const ENUMERATIONS = /\.(kind|code|order|format|onUndeliverable|onViolation|consistency|pending|actions\[\])$/;

/** Properties that are present only if a webhook happens to be running. `groups.show` covers the same type. */
const TRANSIENT = /^webhooks\..*\.members\[\]/;

/** Properties that nodes of the last release send only for, or read only from, nodes and clients of 0.8.0. */
const UNREAD = /\.(acceptsLimits|holdsOlderEvents|isUnindexed|samples\[\]\.definition)\b/;

function read(path: string): RecordedCall[] {
  return readFileSync(path, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
}

const decode = (message: string): unknown => deserialize(Buffer.from(message, 'base64'));

/** Lists the path and type of every property, such as `groups.show response.answer.lag: number`. */
function propertiesOf(calls: readonly RecordedCall[]): Set<string> {
  const found = new Set<string>();
  const visit = (path: string, value: unknown): void => {
    if (value === undefined) return;
    if (value instanceof Uint8Array) found.add(`${path}: bytes`);
    else if (typeof value !== 'object' || value === null)
      found.add(`${path}: ${ENUMERATIONS.test(path) ? value : typeof value}`);
    else if (Array.isArray(value) || value instanceof Map) {
      found.add(`${path}: ${value.constructor.name}`);
      for (const each of value.values()) visit(`${path}[]`, each);
    } else for (const [key, each] of Object.entries(value)) visit(`${path}.${key}`, each);
  };
  for (const { name, request, sent, responses } of calls) {
    found.add(name);
    for (const [part, messages] of Object.entries({ request: [request], sent, response: responses }))
      for (const message of messages) visit(`${name} ${part}`, decode(message));
  }
  return found;
}

function assertPreserved(calls: readonly RecordedCall[]): void {
  for (const { name, request, sent, responses } of calls) {
    for (const message of [request, ...sent, ...responses]) {
      // Cloning turns Buffers into plain byte arrays, which the encoding does not distinguish.
      const value = structuredClone(decode(message));
      assert.deepEqual(structuredClone(decodePlainData(encodePlainData(value))), value, name);
    }
  }
}

function missingFrom(calls: readonly RecordedCall[], expected: readonly RecordedCall[]): string[] {
  const found = propertiesOf(calls);
  return [...propertiesOf(expected)].filter(
    (property) => !found.has(property) && !TRANSIENT.test(property) && !UNREAD.test(property),
  );
}

for (const release of releases()) {
  const released = read(recordPath(release, 'relays.jsonl'));

  test(`relayed calls keep every name and property of ${release}`, () => {
    assert.deepEqual(missingFrom(current, released), []);
  });

  test(`the peer encoding preserves every relayed message of ${release}`, () => assertPreserved(released));
}

test('the peer encoding preserves every recorded message of this release', () => assertPreserved(read(CURRENT_PATH)));

test('relayed calls keep the names and properties that were added since the last release', () => {
  assert.deepEqual(missingFrom(current, read(CURRENT_PATH)), []);
});

test('every relayed call in the table is recorded', () => {
  const names = Object.values<Operation>(OPERATIONS).flatMap(({ relayName }) => relayName ?? []);
  assert.deepEqual([...new Set(read(CURRENT_PATH).map(({ name }) => name))].sort(), names.sort());
});
