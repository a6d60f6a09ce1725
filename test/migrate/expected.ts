import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { EventInput, FlotillaClient } from '../../src/client/index.js';
import { FIXTURES, toArray } from './fixtures.js';

/** The keys that tests act on. All others are compared as they are; see test/fixtures/README.md. */
export interface ExpectedStream {
  readonly nextCounter: number;
  readonly lastId: string;
  readonly settings: { readonly writer?: string | null };
  readonly globs: Readonly<Record<string, number>>;
  readonly producers?: Readonly<Record<string, number>>;
  readonly pending?: Readonly<Record<string, readonly string[]>>;
  readonly undelivered?: Readonly<Record<string, readonly string[]>>;
  readonly refuses?: EventInput;
}

export interface Expected {
  readonly nodes: readonly { readonly port: number; readonly args: readonly string[] }[];
  readonly beforeStart?: readonly string[];
  readonly afterStart?: readonly string[];
  readonly webhookPort?: number;
  readonly access?: object;
  readonly streams: { readonly default: ExpectedStream } & Readonly<Record<string, ExpectedStream>>;
}

export function expectedOf(fixture: string): Expected {
  return JSON.parse(readFileSync(join(FIXTURES, `${fixture}.json`), 'utf8')) as Expected;
}

/** Checks every key except `pending` and `undelivered`, which can only be checked by consuming the events. */
export async function assertStream(client: FlotillaClient, stream: ExpectedStream): Promise<void> {
  const { pending: _, undelivered: __, refuses, ...expected } = stream;
  const events = await toArray(client.read());
  const json = events.map((event) => event.toJSON());
  const webhooks = await client.webhooks();
  // Each webhook is also listed as a consumer group; the fixtures describe it only once.
  const plain = (await client.groups()).filter((group) => !webhooks.some(({ name }) => name === group.name));
  const groups = plain.map(async (group) => {
    const parked = await toArray(client.group(group.name).parked());
    return { ...group, parkedEvents: parked.map(({ event, reason }) => ({ id: event.id, reason })) };
  });
  const actual = {
    ...(await client.stream()),
    events: events.length,
    sha256: digest(
      events.map(({ id, namespace, data }) => `${id}\t${namespace}\t${Buffer.from(data).toString('base64')}`),
    ),
    attributesSha256: digest(
      json.map((each) => JSON.stringify([each.parentId, each.type, each.contentType, each.metadata])),
    ),
    timestampsSha256: digest(json.map(({ timestamp }) => timestamp)),
    namespaces: (await toArray(client.namespaces())).length,
    globs: await byKey(expected.globs, async (glob) => (await toArray(client.read({ glob }))).length),
    producers: await byKey(expected.producers ?? {}, async (name) => (await client.openProducer(name)).lastSequence),
    groups: await Promise.all(groups),
    channels: await client.channels(),
    webhooks: webhooks.map((webhook) => ({ ...webhook, paused: webhook.pausedFor !== '' })),
  };
  assertContains(actual, expected);
  if (refuses !== undefined) await assert.rejects(client.append([refuses]), /schema/);
}

/** Deep equality, except that objects may have gained keys. */
export function assertContains(actual: unknown, expected: unknown): void {
  assert.deepEqual(restricted(actual, expected), expected);
}

function restricted(actual: unknown, shape: unknown): unknown {
  if (Array.isArray(actual) && Array.isArray(shape)) return actual.map((each, at) => restricted(each, shape[at]));
  if (!isObject(actual) || !isObject(shape) || Object.keys(shape).length === 0) return actual;
  return Object.fromEntries(Object.keys(shape).map((key) => [key, restricted(actual[key], shape[key])]));
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

function digest(lines: readonly string[]): string {
  return createHash('sha256')
    .update(lines.map((line) => `${line}\n`).join(''))
    .digest('hex');
}

async function byKey(keys: object, find: (key: string) => Promise<number>): Promise<Record<string, number>> {
  return Object.fromEntries(await Promise.all(Object.keys(keys).map(async (key) => [key, await find(key)])));
}
