/** Checks the `version10` section of a fixture's expected data, which describes the state that 0.9.0 added. */
import assert from 'node:assert/strict';
import { defineEvents } from '../../src/client/index.ts';
import { Receiver, verified } from '../support/clients/receiver.ts';
import { until } from '../support/until.ts';
import { assertContains, assertNoOtherKeys, outcomeOf } from './assertions.ts';

const CENTURY_MS = 100 * 365 * 24 * 3_600_000;

/** The recorded definition has no schema hash, which a schema from a library would add. */
const anyData = { '~standard': { version: 1, vendor: 'fixture', validate: (value) => ({ value }) } };

const stays = defineEvents({
  '/stays/{id}/reserved': {
    data: anyData,
    tags: ({ data }) => ({ room: data.room?.toLowerCase() }),
    tagsVersion: 2,
  },
});

/** Checks the state or error code of each job in `jobs`, without changing anything. */
export async function assertJobStates(client, { jobs = {} }) {
  for (const [name, states] of Object.entries(jobs)) {
    // A webhook is also a consumer group.
    const group = client.group(name);
    for (const [id, expected] of Object.entries(states)) {
      const { state, code } = await group.job(id).catch((error) => error);
      assert.equal(state ?? code, expected, `job ${id} of ${name}`);
    }
  }
}

/** Checks the whole section. It changes settings, appends events and runs consumers, so it can be called only once. */
export async function assertVersion10(client, expected, webhookSecret) {
  const { jobs, history, unversioned = {}, untagged, unchosen, webhookIds, ...others } = expected;
  assertNoOtherKeys(others);
  await assertJobStates(client, { jobs });
  if (history !== undefined) await assertHistory(client, history);
  for (const [namespace, outcome] of Object.entries(unversioned))
    assert.equal(await outcomeOf(client.produce({ namespace, data: { cents: 1 } })), outcome, namespace);
  if (untagged !== undefined) await assertUntagged(client, untagged);
  if (unchosen !== undefined) await assertUnchosen(client, unchosen);
  if (webhookIds !== undefined) await assertWebhookIds(client, webhookIds, webhookSecret);
}

/** Whether a stream accepts a first limit, and then the load of an aggregate, depends on its recorded `historyUse`. */
async function assertHistory(client, expected) {
  const actual = {};
  if (expected.firstLimit !== undefined)
    actual.firstLimit = await outcomeOf(client.setStream({ maxAgeMs: CENTURY_MS }));
  actual.load = await outcomeOf(client.aggregate('/counters/1', 0, (count) => count + 1).read());
  assert.deepEqual(actual, expected);
}

/** The last of the `ids` lacks its tag. An untyped read refuses to miss it, and a typed read adds the tag. */
async function assertUntagged(client, { room, ids, ...others }) {
  assertNoOtherKeys(others);
  const selection = { subtree: '/stays', tags: [`room:${room}`] };
  const readIds = (reader) => Array.fromAsync(reader.read(selection), ({ id }) => id);
  await assert.rejects(readIds(client), { code: 'MIGRATION_NEEDED' });
  assert.deepEqual(await readIds(client.typed(stays)), ids);
  assert.deepEqual(await readIds(client), ids);
}

/** `enqueue()` has created the group with only the `chosen` settings, so its first worker may store the others. */
async function assertUnchosen(client, { group: name, filter, chosen, ids, ...others }) {
  assertNoOtherKeys(others);
  const group = client.group(name, { ...filter, maxDeliveries: 3 });
  const delivered = [];
  const stop = new AbortController();
  const running = group.run(({ event }) => void delivered.push(event.id), { signal: stop.signal });
  const drained = until(`${name} has nothing pending`, async () => (await client.group(name).info()).lag === 0);
  await Promise.all([running, drained.finally(() => stop.abort())]);
  assert.deepEqual(delivered, ids);
  assertContains(await group.info(), { ...chosen, maxDeliveries: 3 });
  const second = client.group(name, { ...filter, maxDeliveries: 4 });
  await assert.rejects(second.run(assert.fail), { message: /maxDeliveries/ });
}

async function assertWebhookIds(client, { webhook: name, sends, ...others }, secret) {
  assertNoOtherKeys(others);
  const webhook = client.webhook(name);
  const receiver = await Receiver.start();
  try {
    await webhook.set({ url: receiver.url });
    await webhook.resume();
    await until(`${name} has sent its events`, async () => (await webhook.info()).lag === 0);
  } finally {
    await receiver.stop();
  }
  // `verified` throws unless the request is signed with the stored secret.
  const sent = receiver.requests.map((request) => ({
    id: verified(request, secret).id,
    webhookId: request.headers['webhook-id'],
    signed: true,
  }));
  assert.deepEqual(sent, sends);
}
