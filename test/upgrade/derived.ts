/**
 * Checks the `derived` section of a fixture's expected data: indexed reads, snapshots, projections and scheduled
 * events.
 */
import assert from 'node:assert/strict';
import type { CheckpointStore, Event, FlotillaClient } from '../../src/client/index.ts';
import { assertDelivers, assertNoOtherKeys } from './assertions.ts';
import { type ExpectedAggregate, type ExpectedDerived, type ExpectedProjection, summaryOf } from './expected.ts';

/** Checks the whole section. It runs the consumer groups and projections, so it can be called only once. */
export async function assertDerived(client: FlotillaClient, derived: ExpectedDerived): Promise<void> {
  const { due = {}, paused = {}, projections = [], ...repeatable } = derived;
  await assertRepeatable(client, repeatable);
  for (const projection of projections) await assertProjection(client, projection);
  for (const [name, ids] of Object.entries(due)) await assertDelivers(client, name, ids);
  for (const [name, ids] of Object.entries(paused)) {
    assert.equal((await client.group(name).info()).paused, true);
    await client.group(name).resume();
    await assertDelivers(client, name, ids);
  }
}

/** Checks what remains after {@link assertDerived}, an append to another namespace and a restart. */
export async function assertDerivedAgain(client: FlotillaClient, derived: ExpectedDerived): Promise<void> {
  const { due, paused, projections = [], ...repeatable } = derived;
  await assertRepeatable(client, repeatable);
  for (const { name } of projections) assert.equal((await client.projection(name).info()).lag, 0, name);
  for (const name of Object.keys({ ...due, ...paused })) assert.equal((await client.group(name).info()).paused, false);
}

async function assertRepeatable(client: FlotillaClient, derived: ExpectedDerived): Promise<void> {
  const { reads = [], byId, traces = {}, taken, scheduled, cancelled = [], aggregates = [], ...others } = derived;
  assertNoOtherKeys(others);
  for (const { options, ...expected } of reads)
    assert.deepEqual(summaryOf(await Array.fromAsync(client.read(options))), expected, JSON.stringify(options));
  if (byId !== undefined) {
    const { ids, ...expected } = byId;
    assert.deepEqual(summaryOf(await Promise.all(ids.map((id) => client.get(id)))), expected);
  }
  for (const [id, count] of Object.entries(traces)) assert.equal((await client.trace(id)).events.length, count);
  if (taken !== undefined)
    await assert.rejects(client.append([{ namespace: taken }], { expectNone: taken }), { code: 'CONDITION_FAILED' });
  if (scheduled !== undefined) {
    const pending = (await Array.fromAsync(client.scheduled())).map((event) => event.toJSON());
    assert.deepEqual(
      pending.map(({ id, namespace, deliverAt }) => ({ id, namespace, deliverAt })),
      scheduled,
    );
  }
  // A cancelled event stays in the log. The exact checks of `scheduled` and `due` prove that no consumer group receives
  // it.
  for (const id of cancelled) {
    assert.notEqual((await client.get(id)).deliverAt, undefined);
    await assert.rejects(client.cancelScheduled(id), { code: 'NOT_FOUND' });
  }
  for (const aggregate of aggregates) await assertAggregate(client, aggregate);
}

async function assertAggregate(client: FlotillaClient, expected: ExpectedAggregate): Promise<void> {
  const { namespace, name, version, state, replayed: _, ...others } = expected;
  assertNoOtherKeys(others);
  const initial = {
    sum: 0n,
    byType: new Map<string, number>(),
    namespaces: new Set<string>(),
    last: new Date(0),
    bytes: Buffer.alloc(0),
    log: [] as string[],
  };
  const evolve = (before: typeof initial, event: Event): typeof initial => {
    const { total } = JSON.parse(event.text()) as { total: number };
    const { type = '' } = event;
    return {
      sum: before.sum + BigInt(total),
      byType: new Map(before.byType).set(type, (before.byType.get(type) ?? 0) + 1),
      namespaces: new Set(before.namespaces).add(event.namespace),
      last: new Date(total),
      bytes: Buffer.of(total),
      log: name === 'large' ? [...before.log, event.id] : [],
    };
  };
  // Snapshots are a cache, so only the state must match, and not the number of replayed events.
  const loaded = await client
    .aggregate(namespace, initial, evolve, { snapshot: { name, version, trustVersion: true } })
    .read();
  const actual = {
    sum: String(loaded.sum),
    byType: Object.fromEntries(loaded.byType),
    namespaces: loaded.namespaces.size,
    last: loaded.last.getTime(),
    bytes: [...loaded.bytes],
    log: loaded.log.length,
  };
  assert.deepEqual(actual, state);
}

async function assertProjection(client: FlotillaClient, expected: ExpectedProjection): Promise<void> {
  const { name, glob, checkpoint, stored, pending, resets = 0, ...others } = expected;
  assertNoOtherKeys(others);
  const projection = client.projection(name, { glob });
  assert.equal((await projection.info()).checkpoint, checkpoint, name);
  const actual = { name, pending: [] as string[], resets: 0 };
  const stop = new AbortController();
  const running = projection.run((events) => actual.pending.push(...events.map(({ id }) => id)), {
    checkpoint: stored === undefined ? undefined : storeWith(stored),
    reset: () => actual.resets++,
    onError: (error) => assert.fail(error as Error),
    signal: stop.signal,
  });
  await Promise.all([running, projection.waitFor().finally(() => stop.abort())]);
  assert.deepEqual(actual, { name, pending, resets });
}

function storeWith(initial: string): CheckpointStore<undefined> {
  let value = initial;
  return {
    load: () => value,
    transaction: (work) => work(undefined),
    compareAndSet: (_, expected, next) => {
      if (value !== expected) return false;
      value = next;
      return true;
    },
  };
}
