import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Event, EventInput, FlotillaClient, ReadOptions, StreamInfo } from '../../src/client/index.ts';
import { assertContains, assertNoOtherKeys, digest } from './assertions.ts';
import { FIXTURES } from './fixtures.ts';
import type { ExpectedLenient } from './lenient.ts';
import type { ExpectedVersion8 } from './version-8.ts';
import type { ExpectedVersion9 } from './version-9.ts';

/**
 * The properties of a stream that need special handling. All others are compared directly; see test/fixtures/README.md.
 */
export interface ExpectedStream {
  readonly nextCounter: number;
  readonly firstId: string;
  readonly lastId: string;
  readonly settings?: Partial<StreamInfo['settings']>;
  readonly globs?: Readonly<Record<string, number>>;
  readonly producers?: Readonly<Record<string, number>>;
  readonly pending?: Readonly<Record<string, readonly string[]>>;
  readonly undelivered?: Readonly<Record<string, readonly string[]>>;
  readonly refuses?: EventInput;
}

type IdsByGroup = Readonly<Record<string, readonly string[]>>;

interface EventSummary {
  readonly events: number;
  readonly sha256: string;
}

export interface ExpectedAggregate {
  readonly namespace: string;
  readonly name: string;
  readonly version: number | string;
  readonly state: object;
  readonly replayed: number;
}

export interface ExpectedProjection {
  readonly name: string;
  readonly glob: string;
  readonly checkpoint?: string;
  /** The value in the application's checkpoint store, if the projection has one. */
  readonly stored?: string;
  readonly pending: readonly string[];
  readonly resets?: number;
}

export interface ExpectedDerived {
  readonly reads?: readonly (EventSummary & { readonly options: ReadOptions })[];
  readonly byId?: EventSummary & { readonly ids: readonly string[] };
  readonly traces?: Readonly<Record<string, number>>;
  readonly taken?: string;
  readonly scheduled?: readonly object[];
  readonly cancelled?: readonly string[];
  readonly due?: IdsByGroup;
  readonly paused?: IdsByGroup;
  readonly projections?: readonly ExpectedProjection[];
  readonly aggregates?: readonly ExpectedAggregate[];
}

export interface ExpectedNode {
  readonly port: number;
  readonly args: readonly string[];
}

/** A named import of `rows.csv`, which has imported `events` events so far. */
export interface ExpectedCsv {
  readonly args: readonly string[];
  readonly row: string;
  readonly glob: string;
  readonly events: number;
}

/** A consumer group that has used up its rate limit, and its pending events. */
export interface ExpectedQuota {
  readonly group: string;
  readonly usedUntil: string;
  readonly ids: readonly string[];
}

/** What the verification of a bucket finds before and after the file `lost-delta` is put back as `lost`. */
export interface ExpectedIncomplete {
  readonly lost: string;
  readonly before: object;
  readonly after: object;
}

/** The result of an account's append to a namespace, or of its request for a consumer group's `info()`. */
export interface ExpectedPermit {
  readonly account: string;
  readonly stream: string;
  readonly append?: string;
  readonly group?: string;
  /** `accepted`, or an error code. */
  readonly outcome: string;
}

export interface Expected {
  readonly release: string;
  readonly nodes: readonly ExpectedNode[];
  /** A node that lacks its cluster key, and must not start. */
  readonly needsKey?: ExpectedNode;
  /** The port of a node that was killed during its first copy, and must finish it. */
  readonly joins?: number;
  /** The file to delete before the start, so that the node does not count as a copy. */
  readonly confirms?: string;
  /** With that file in place, `node` holds back webhooks and uploads, and `withoutUrl` must not start. */
  readonly asCopy?: { readonly node: ExpectedNode; readonly withoutUrl: ExpectedNode };
  /** Whether a run of the index lists only ids under its tags, and has yet to receive copies of the events. */
  readonly awaitsCopies?: boolean;
  readonly beforeStart?: readonly string[];
  readonly afterStart?: readonly string[];
  readonly webhookPort?: number;
  readonly access?: object;
  /** The only consumer group that the API key `worker` may see, and another one in its stream. */
  readonly worker?: { readonly stream: string; readonly group: string; readonly other: string };
  /** The data directory, if an embedded store (`open()`) wrote the fixture. */
  readonly embedded?: string;
  readonly derived?: Readonly<Record<string, ExpectedDerived>>;
  /** tagged.ts defines the other keys. */
  readonly tagged?: Readonly<Record<string, { readonly purged?: readonly string[] }>>;
  /** version-6.ts defines the keys. */
  readonly version6?: Readonly<Record<string, object>>;
  /** version-7.ts defines the other keys. */
  readonly version7?: Readonly<Record<string, { readonly quota?: ExpectedQuota }>>;
  readonly version8?: Readonly<Record<string, ExpectedVersion8>>;
  /** A node that must not deliver the long jobs of `version8` before their leases have ended. */
  readonly leases?: { readonly node: ExpectedNode; readonly leaseMs: number };
  /** An embedded store that must not wait for the leases of its own earlier worker. */
  readonly embeddedJob?: { readonly dataDir: string; readonly leaseMs: number };
  readonly version9?: Readonly<Record<string, ExpectedVersion9>>;
  /** version-10.ts defines the keys. */
  readonly version10?: Readonly<Record<string, object>>;
  /** The runs of tasks in each stream. tasks.ts defines the keys. */
  readonly tasks?: Readonly<Record<string, object>>;
  /** A node whose clock is at `time`, when the longest waits of those runs are over. */
  readonly clock?: { readonly node: ExpectedNode; readonly time: string };
  /** sqlite.ts defines the keys. */
  readonly sqlite?: object;
  readonly lenient?: Readonly<Record<string, ExpectedLenient>>;
  readonly permits?: readonly ExpectedPermit[];
  /** A limit of events that the idempotency keys in `tagged` must survive. */
  readonly cutTo?: number;
  /** A recurring schedule that was set without a cluster key. */
  readonly unprotected?: { readonly node: ExpectedNode; readonly schedule: string };
  readonly incomplete?: ExpectedIncomplete;
  readonly bucket?: { readonly key?: string; readonly histories: readonly { readonly id: string }[] };
  readonly csv?: ExpectedCsv;
  readonly streams: { readonly default: ExpectedStream } & Readonly<Record<string, ExpectedStream>>;
}

const CHECKED_KEYS = [
  ...['release', 'nodes', 'needsKey', 'beforeStart', 'afterStart', 'webhookPort', 'embedded'],
  ...['access', 'worker', 'streams', 'derived', 'tagged', 'version6', 'bucket', 'csv'],
  ...['version7', 'cutTo', 'unprotected', 'incomplete', 'joins'],
  ...['version8', 'leases', 'embeddedJob', 'lenient', 'permits'],
  ...['version9', 'confirms', 'asCopy', 'awaitsCopies'],
  ...['version10', 'tasks', 'clock', 'sqlite'],
];

/** These streams chose `keepUnfinished: false` and keep it, although their limits were removed afterwards. */
const CHOSEN_WITHOUT_LIMITS = ['9e7ec38/lossy'];

export function expectedOf(fixture: string): Expected {
  const expected = JSON.parse(readFileSync(join(FIXTURES, `${fixture}.json`), 'utf8')) as Expected;
  assertNoOtherKeys(Object.fromEntries(Object.entries(expected).filter(([key]) => !CHECKED_KEYS.includes(key))));
  for (const [name, stream] of Object.entries(expected.streams))
    if (stream.settings !== undefined && !CHOSEN_WITHOUT_LIMITS.includes(`${expected.release}/${name}`))
      Object.assign(stream, { settings: currentSettings(stream.settings) });
  return expected;
}

export function summaryOf(events: readonly Event[]): { events: number; sha256: string } {
  const lines = events.map(({ id, namespace, data }) => `${id}\t${namespace}\t${Buffer.from(data).toString('base64')}`);
  return { events: events.length, sha256: digest(lines) };
}

/** Checks every key except `pending` and `undelivered`, which can only be checked by consuming the events. */
export async function assertStream(client: FlotillaClient, stream: ExpectedStream): Promise<void> {
  const { pending: _, undelivered: __, refuses, ...expected } = stream;
  const events = await Array.fromAsync(client.read());
  const json = events.map((event) => event.toJSON());
  const webhooks = await client.webhooks();
  // Each webhook is also listed as a consumer group; the fixtures describe it only once.
  const plain = (await client.groups()).filter((group) => !webhooks.some(({ name }) => name === group.name));
  const groups = plain.map(async (group) => {
    const parked = await Array.fromAsync(client.group(group.name).parked());
    return { ...group, parkedEvents: parked.map(({ event, reason }) => ({ id: event.id, reason })) };
  });
  const info = await client.stream();
  const parent = info.ancestors?.at(-1);
  // A restore during the test leaves a gap that the fixture cannot predict, so compare the counter at which it starts.
  const hasNewGap = parent?.nextCounter === info.nextCounter && info.nextCounter !== expected.nextCounter;
  const actual = {
    ...info,
    ...(hasNewGap && { nextCounter: parent.lastCounter + 1 }),
    ...summaryOf(events),
    attributesSha256: digest(
      json.map((each) => JSON.stringify([each.parentId, each.type, each.contentType, each.metadata])),
    ),
    timestampsSha256: digest(json.map(({ timestamp }) => timestamp)),
    namespaces: (await Array.fromAsync(client.namespaces())).length,
    globs: await byKey(expected.globs ?? {}, async (glob) => (await Array.fromAsync(client.read({ glob }))).length),
    producers: await byKey(expected.producers ?? {}, async (name) => (await client.openProducer(name)).lastSequence),
    groups: await Promise.all(groups),
    channels: await client.channels(),
    webhooks: webhooks.map((webhook) => ({ ...webhook, paused: webhook.pausedFor !== '' })),
  };
  assertContains(actual, expected);
  if (refuses !== undefined) await assert.rejects(client.append([refuses]), /schema/);
}

/** Only a `false` that 0.8.0 stored with limits is not the default. That release also introduced `history`. */
function currentSettings(settings: Partial<StreamInfo['settings']>): object {
  const hasLimits = (settings.maxEvents ?? settings.maxBytes ?? settings.maxAgeMs ?? null) !== null;
  const isChosen = hasLimits && settings.history !== undefined;
  return settings.keepUnfinished === false && !isChosen ? { ...settings, keepUnfinished: null } : settings;
}

async function byKey(keys: object, find: (key: string) => Promise<number>): Promise<Record<string, number>> {
  return Object.fromEntries(await Promise.all(Object.keys(keys).map(async (key) => [key, await find(key)])));
}
