/** Checks the `version8` section of a fixture's expected data, which describes the state that 0.7.0 added. */
import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { assertContains, assertDelivers, assertNoOtherKeys } from './assertions.ts';

interface Holder {
  readonly group: string;
  readonly state: string;
  readonly id: string;
}

export interface ExpectedVersion8 {
  /** For each consumer group, the state of each job. */
  readonly states?: Readonly<Record<string, Readonly<Record<string, string>>>>;
  readonly copies?: readonly object[];
  readonly delivers?: Readonly<Record<string, readonly string[]>>;
  /** A cancelled job that waits again after a reset. */
  readonly resets?: { readonly group: string; readonly id: string };
  readonly hold?: object;
  /** The consumer groups that hold retention in turn. */
  readonly holders?: readonly Holder[];
  /** The jobs of a consumer group whose recorded worker never returns. */
  readonly long?: { readonly group: string; readonly ids: readonly string[] };
}

/** For each consumer group, the parked jobs whose copies retention has moved to the end of the log. */
type Moved = Readonly<Record<string, readonly { readonly id: string }[]>>;

const COPIES = ['/$due/**', '/$parked/**', '/$cancelled/**'];

/** Checks the state without finishing a job. If retention is held, it also appends events. */
export async function assertUnfinished(client: FlotillaClient, expected: ExpectedVersion8): Promise<void> {
  const { delivers: _, resets: __, holders: ___, long: ____, ...unchanged } = expected;
  const { states = {}, copies, hold, ...others } = unchanged;
  assertNoOtherKeys(others);
  for (const [name, jobs] of Object.entries(states))
    for (const [id, state] of Object.entries(jobs))
      assert.equal((await client.group(name).job(id)).state, state, `job ${id} of ${name}`);
  if (copies !== undefined) assertContains(await Array.fromAsync(client.read({ glob: COPIES })), copies);
  if (hold === undefined) return;
  await client.append(Array.from({ length: 10 }, () => ({ namespace: '/further' })));
  await holdBecomes(client, hold);
}

/** Runs the consumer groups, so it can be called only once. */
export async function assertFinishes(
  client: FlotillaClient,
  expected: ExpectedVersion8,
  moved: Moved = {},
): Promise<void> {
  const { delivers = {}, resets, holders, long } = expected;
  for (const [name, ids] of Object.entries(delivers)) {
    await client.group(name).retryNow();
    await assertDelivers(client, name, ids);
  }
  if (resets !== undefined) {
    await client.group(resets.group).reset('beginning');
    assert.equal((await client.group(resets.group).job(resets.id)).state, 'waiting');
  }
  if (holders !== undefined) await assertReleased(client, holders, moved);
  if (long !== undefined) await assertDelivers(client, long.group, long.ids);
}

/** Returns the time of the first delivery of a long job, on the clock of `performance.now()`. */
export async function firstLongDelivery(client: FlotillaClient, { long }: ExpectedVersion8): Promise<number> {
  assert.ok(long !== undefined);
  for await (const { event } of client.group(long.group).deliveries()) {
    assert.ok(long.ids.includes(event.id), event.id);
    return performance.now();
  }
  return assert.fail(`${long.group} has ended`);
}

async function assertReleased(client: FlotillaClient, holders: readonly Holder[], moved: Moved): Promise<void> {
  for (const { group, state, id } of holders) {
    await holdBecomes(client, { group, state, eventId: id });
    if (state === 'unsettled') await client.group(group).retryNow();
    if (state === 'parked') await client.group(group).replayParked();
    await assertDelivers(client, group, [id]);
  }
  // Moved copies hold retention again, unless another move would free at least 1 MiB.
  for (const [group, jobs] of Object.entries(moved)) {
    await client.group(group).replayParked();
    await assertDelivers(
      client,
      group,
      jobs.map(({ id }) => id),
    );
  }
  // `events` includes the copies that have moved again meanwhile, which do not count toward the limit.
  const copies = Object.values(moved).flat().length;
  await until('only maxEvents remain', async () => {
    const { events, settings } = await client.stream();
    const excess = events - Number(settings.maxEvents);
    return excess >= 0 && excess <= copies;
  });
  for (const group of await client.groups()) assertContains(group, { name: group.name, skipped: 0, parkedLost: 0 });
}

async function holdBecomes(client: FlotillaClient, expected: object): Promise<void> {
  let hold: Record<string, unknown> | undefined;
  const isExpected = async (): Promise<boolean> => {
    const { retentionHold } = await client.stream();
    hold = retentionHold && { ...retentionHold };
    return hold !== undefined && Object.entries(expected).every(([key, value]) => (hold?.[key] ?? null) === value);
  };
  await until(`retention is held by ${JSON.stringify(expected)}`, isExpected, { state: () => JSON.stringify(hold) });
}
