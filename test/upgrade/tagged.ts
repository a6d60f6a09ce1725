/** Checks the `tagged` section of a fixture's expected data, which describes the features of 0.3.0. */
import assert from 'node:assert/strict';
import { z } from 'zod';
import {
  type AppendOptions,
  defineEvents,
  type EventInput,
  type FlotillaClient,
  type ReadOptions,
} from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { asJson, assertContains, assertNoOtherKeys, digest } from './assertions.ts';

/** All other keys are compared with the projection's `info()`. */
interface ExpectedProjection {
  readonly name: string;
  readonly failure?: { readonly eventId: string };
  readonly pending?: readonly string[];
}

interface ExpectedTagged {
  readonly queries?: readonly { readonly options: ReadOptions }[];
  readonly taken?: AppendOptions['expectNone'];
  readonly keys?: readonly { readonly key: string; readonly events: EventInput[]; readonly ids: string[] }[];
  readonly schedules?: readonly { readonly id: string }[];
  /** For each consumer group, the pending ids of each ordering key. */
  readonly ordered?: Readonly<Record<string, readonly string[][]>>;
  readonly projections?: readonly ExpectedProjection[];
  readonly invoices?: readonly object[];
  readonly debt?: number;
  readonly position?: string;
  readonly erasures?: readonly object[];
  readonly erased?: readonly string[];
  /** Texts that no file may contain. The caller checks this after stopping the node. */
  readonly purged?: readonly string[];
}

const billing = defineEvents({
  '/invoices/{id}/issued': {
    version: 3,
    compatibleSince: 2,
    data: z.object({ cents: z.number(), payer: z.string(), currency: z.string() }),
    tags: ({ data }) => ({ payer: data.payer }),
    upcast: [
      ({ euros, payer }: { euros: number; payer: string }) => ({ cents: euros * 100, payer }),
      (old: { cents: number; payer: string }) => ({ ...old, currency: 'EUR' }),
    ],
  },
  '/invoices/{id}/voided': {},
});

const Debt = billing.aggregate(
  { tags: ['payer'] },
  { initial: () => 0, evolve: { '/invoices/{id}/issued': (sum, { data }) => sum + data.cents } },
);

/** Checks the whole section. It runs the consumer groups and projections, so it can be called only once. */
export async function assertTagged(client: FlotillaClient, tagged: ExpectedTagged): Promise<void> {
  await assertTaggedAgain(client, tagged);
  for (const [name, keys] of Object.entries(tagged.ordered ?? {})) await assertOrdered(client, name, keys);
  for (const projection of tagged.projections ?? []) await assertProjection(client, projection);
  for await (const erasure of client.erasures()) await erasure.purged();
}

/** Checks the part that {@link assertTagged} does not change. */
export async function assertTaggedAgain(client: FlotillaClient, tagged: ExpectedTagged): Promise<void> {
  const { ordered: _, projections: __, purged: ___, invoices, debt, position, ...untyped } = tagged;
  const { queries = [], taken, keys = [], schedules = [], erasures, erased = [], ...others } = untyped;
  assertNoOtherKeys(others);
  for (const { options, ...expected } of queries) {
    const lines = (await Array.fromAsync(client.read(options))).map(({ id, tags }) => [id, ...tags].join('\t'));
    assert.deepEqual({ events: lines.length, sha256: digest(lines) }, expected, JSON.stringify(options));
  }
  const other = [{ namespace: '/other' }];
  if (taken !== undefined)
    await assert.rejects(client.append(other, { expectNone: taken }), { code: 'CONDITION_FAILED' });
  for (const { key, events, ids } of keys) {
    assert.deepEqual((await client.findReceipt(key))?.ids(), ids);
    const receipt = await client.append(events, { idempotencyKey: key });
    assert.deepEqual([receipt.isDuplicate, receipt.ids()], [true, ids]);
    await assert.rejects(client.append(other, { idempotencyKey: key }), { code: 'SEQUENCE_REUSED' });
  }
  for (const { id, ...expected } of schedules) assert.deepEqual({ state: await client.scheduledState(id) }, expected);
  if (erasures !== undefined) assertContains(asJson(await Array.fromAsync(client.erasures())), erasures);
  for (const id of erased) await assert.rejects(client.get(id), { code: 'NOT_FOUND' });

  const typed = client.typed(billing);
  const ann = typed.aggregate(Debt, { payer: 'ann' });
  if (invoices !== undefined) assertContains(await Array.fromAsync(typed.read()), invoices);
  if (debt !== undefined) assert.equal(await ann.read(), debt);
  if (position !== undefined) await assert.doesNotReject(ann.change(() => [], { expectPosition: position }));
}

async function assertOrdered(client: FlotillaClient, name: string, keys: readonly string[][]): Promise<void> {
  const group = client.group(name);
  const pending = keys.map((ids) => [...ids]);
  await group.retryNow();
  for await (const delivery of group.deliveries()) {
    const { inFlight } = await group.info();
    assert.ok(inFlight <= pending.filter((ids) => ids.length > 0).length, `${name} has ${inFlight} events in flight`);
    const { id } = delivery.event;
    assert.equal(id, pending.find((ids) => ids.includes(id))?.shift());
    await delivery.acknowledge();
    if (pending.flat().length === 0) break;
  }
  await until(`${name} has nothing pending`, async () => (await group.info()).lag === 0);
}

async function assertProjection(client: FlotillaClient, { pending, ...info }: ExpectedProjection): Promise<void> {
  const projection = client.projection(info.name);
  assertContains(await projection.info(), info);
  if (info.failure !== undefined) assert.equal(await projection.skip(), info.failure.eventId);
  if (pending === undefined) return;
  const handled: string[] = [];
  const stop = new AbortController();
  const running = projection.run((events) => handled.push(...events.map(({ id }) => id)), { signal: stop.signal });
  await Promise.all([running, projection.waitFor().finally(() => stop.abort())]);
  assert.deepEqual(handled, pending, info.name);
}
