/** Checks the `version7` section of a fixture's expected data, which describes the state that 0.5.0 added. */
import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { assertContains, assertDelivers, assertNoOtherKeys, digest } from './assertions.ts';
import type { ExpectedQuota } from './expected.ts';

interface ExpectedJobs {
  readonly group: string;
  /** How many have failed once. The others are postponed. */
  readonly failed: number;
  readonly events: number;
  readonly sha256: string;
}

interface ExpectedVersion7 {
  readonly jobs?: ExpectedJobs;
  readonly attempts?: { readonly webhook: string; readonly list: readonly object[] };
  readonly quota?: ExpectedQuota;
  /** An import that stopped between the two rows of cursor 2. */
  readonly interrupted?: string;
}

const CURSORS = [1, 2, 2, 3];

/** Checks all but {@link assertQuotaUsed}. It runs the consumer groups and the import, so call it only once. */
export async function assertVersion7(client: FlotillaClient, expected: ExpectedVersion7): Promise<void> {
  const { jobs, quota, interrupted, attempts: _, ...others } = expected;
  assertNoOtherKeys(others);
  if (jobs !== undefined) await assertJobs(client, jobs);
  if (quota !== undefined) {
    await client.group(quota.group).set({ rateLimit: null });
    await assertDelivers(client, quota.group, quota.ids);
  }
  if (interrupted !== undefined) assert.deepEqual(await continueImport(client, interrupted), [{ n: 2 }, { n: 3 }]);
  await assertVersion7Again(client, expected);
}

/** Checks what remains after {@link assertVersion7} and a restart. */
export async function assertVersion7Again(client: FlotillaClient, expected: ExpectedVersion7): Promise<void> {
  const { attempts, interrupted } = expected;
  if (attempts !== undefined) assertContains(await client.webhook(attempts.webhook).attempts(), attempts.list);
  if (interrupted !== undefined) assert.deepEqual(await continueImport(client, interrupted), []);
}

/** The node's clock must be before `usedUntil`. */
export async function assertQuotaUsed(client: FlotillaClient, { group, ids }: ExpectedQuota): Promise<void> {
  const isThrottled = async (): Promise<void> => {
    await until('a job is throttled', async () =>
      (await client.group(group).jobs()).some(({ reason }) => reason === 'rate-limit'),
    );
    assertContains(await client.group(group).info(), { inFlight: 0, throttled: ids.length });
  };
  const delivered = assertDelivers(client, group, ids);
  await Promise.race([isThrottled(), delivered.then(() => assert.fail(`${group} has exceeded its rate limit`))]);
  await client.group(group).set({ rateLimit: null });
  await delivered;
}

async function assertJobs(client: FlotillaClient, { group: name, failed, ...summary }: ExpectedJobs): Promise<void> {
  const group = client.group(name);
  const jobs = await until('the jobs are loaded', async () => {
    const listed = await group.jobs();
    return listed.length >= summary.events && listed;
  });
  assert.deepEqual({ events: jobs.length, sha256: digest(jobs.map(({ id, state }) => `${id}\t${state}`)) }, summary);
  await group.retryNow();
  const attempts = new Map<string, number>();
  for await (const delivery of group.deliveries()) {
    attempts.set(delivery.event.id, delivery.attempt);
    await delivery.acknowledge();
    if (attempts.size === jobs.length) break;
  }
  assert.deepEqual(attempts, new Map(jobs.map(({ id, attempt }) => [id, attempt])));
  assert.equal(jobs.filter(({ attempt }) => attempt === 2).length, failed);
}

/** Returns the data that the run has stored. */
async function continueImport(client: FlotillaClient, name: string): Promise<unknown[]> {
  const { lastId } = await client.stream();
  const { total } = await client.import(
    name,
    async function* (after = 0) {
      for (const [n, cursor] of CURSORS.entries())
        if (cursor > after) yield { cursor, event: { namespace: `/${name}`, data: { n } } };
    },
    { onReceivers: () => true },
  );
  assert.equal(total, CURSORS.length);
  return (await Array.fromAsync(client.read({ startAfter: lastId }))).map((event) => event.json());
}
