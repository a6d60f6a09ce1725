/** Counts the events that concurrent loads fold when a long aggregate has no usable snapshot. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LongReplays } from '../../../src/client/aggregates/long-replays.ts';
import { SnapshotRead } from '../../../src/client/aggregates/snapshot-read.ts';
import { Snapshots } from '../../../src/client/aggregates/snapshots.ts';
import type { FlotillaClient, SnapshotOptions } from '../../../src/client/index.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { type Fixture, fill, restoredCopy, securedNode } from './fixture.ts';

const withStream = await securedNode();
const EVENTS = 3000;
const CALLS = 8;
const NEXT = [{ namespace: '/a/1' }];

interface Count {
  events: number;
}

/** Creates an aggregate for each call, as a request handler does. */
class Account {
  folded = 0;
  private readonly client: FlotillaClient;
  private readonly snapshot: SnapshotOptions<Count>;

  constructor(client: FlotillaClient, snapshot: Partial<SnapshotOptions<Count>> = {}) {
    this.client = client;
    this.snapshot = { name: 'count', version: 1, ...snapshot };
  }

  open(onEvent?: (events: number) => void) {
    const evolve = (state: Count): Count => {
      this.folded++;
      state.events++;
      onEvent?.(state.events);
      return state;
    };
    return this.client.aggregate('/a/1', { events: 0 }, evolve, { snapshot: this.snapshot });
  }

  assertReplays(replays: number): void {
    assert.equal(Math.floor(this.folded / EVENTS), replays, `${this.folded} events were folded`);
  }
}

const concurrently = <Result>(call: () => Promise<Result>): Promise<Result[]> =>
  Promise.all(Array.from({ length: CALLS }, call));

const withHistory = (body: (fixture: Fixture) => Promise<void>) =>
  withStream(async (fixture) => {
    for (let part = 0; part < 6; part++) await fill(fixture.client, '/a/1', EVENTS / 6);
    await body(fixture);
  });

/** Makes the first save hang until the returned function is called. */
function holdFirstSave({ context }: Fixture): { readonly isHeld: () => boolean; readonly resume: () => void } {
  let resume = (): void => undefined;
  const held = new Promise<undefined>((resolve) => {
    resume = () => resolve(undefined);
  });
  const { mock } = context.mock.method(Snapshots.prototype, 'save');
  mock.mockImplementationOnce(() => held);
  return { isHeld: () => mock.callCount() > 0, resume };
}

const LOSSES: Record<string, (fixture: Fixture) => Promise<Account>> = {
  async 'an erasure'({ client }) {
    await client.erase({ ids: [await fill(client, '/a/2', 1)] });
    return new Account(client);
  },
  'a new version': async ({ client }) => new Account(client, { version: 2 }),
  'a restore': async (fixture) => new Account(await restoredCopy(fixture)),
};

for (const [loss, lose] of Object.entries(LOSSES))
  test(
    `concurrent commands replay a long aggregate once after ${loss}`,
    withHistory(async (fixture) => {
      await new Account(fixture.client).open().read();
      const account = await lose(fixture);
      const receipts = await concurrently(() => account.open().change(() => NEXT));
      assert.deepEqual(
        receipts.map((receipt) => receipt?.state.events).sort(),
        Array.from({ length: CALLS }, (_, at) => EVENTS + 1 + at),
      );
      account.assertReplays(1);
    }),
  );

test(
  'loads that wait for a replay get separate states',
  withHistory(async ({ client }) => {
    const account = new Account(client);
    const counts = await concurrently(async () => (await account.open().read()).events++);
    assert.deepEqual(counts, new Array(CALLS).fill(EVENTS));
    account.assertReplays(1);
  }),
);

test(
  'a load whose responses are late uses the snapshot that another has saved meanwhile',
  withHistory(async ({ client, context }) => {
    const account = new Account(client);
    const { open } = SnapshotRead.prototype;
    let overtaking: Promise<unknown> | undefined;
    context.mock.method(SnapshotRead.prototype, 'open').mock.mockImplementationOnce(function (attempt) {
      const responses = open.call(this, attempt);
      const next = async () => {
        const response = await responses.next();
        overtaking ??= account.open().read();
        return await overtaking.then(() => response);
      };
      return { next, close: () => responses.close() };
    });
    assert.deepEqual(await account.open().read(), { events: EVENTS });
    account.assertReplays(1);
  }),
);

test(
  'the command that has replayed can load and change its aggregate in decide, and retries without a replay',
  withHistory(async ({ client }) => {
    const account = new Account(client);
    const seen: number[] = [];
    await account.open().change(async (state) => {
      if (seen.push(state.events++) < 4) await account.open().change(() => NEXT);
      seen.push((await account.open().read()).events);
      return NEXT;
    });
    assert.deepEqual(
      seen.map((events) => events - EVENTS),
      [0, 1, 1, 2, 2, 2],
    );
    account.assertReplays(1);
  }),
);

for (const [fault, interrupt] of Object.entries({
  'is aborted': (stop: AbortController) => stop.abort(),
  fails: () => assert.fail('evolve has failed'),
}))
  test(
    `if the first replay ${fault}, one other command takes over`,
    withHistory(async ({ client }) => {
      const account = new Account(client);
      let interruptions = 0;
      const outcomes = await concurrently(() => {
        const stop = new AbortController();
        const aggregate = account.open((events) => events === EVENTS && interruptions++ === 0 && interrupt(stop));
        return aggregate.change(() => NEXT, { signal: stop.signal }).then(Boolean, () => false);
      });
      assert.equal(outcomes.filter(Boolean).length, CALLS - 1);
      account.assertReplays(2);
    }),
  );

test(
  'a waiting load can be aborted, and takes over from a replay that hangs',
  withHistory(async (fixture) => {
    const account = new Account(fixture.connect({ timeoutMs: 3000 }));
    const { isHeld, resume } = holdFirstSave(fixture);
    const first = account.open().read();
    await until('the first load hangs', isHeld);
    const stop = new AbortController();
    const aborted = account.open().read({ signal: stop.signal });
    const others = concurrently(() => account.open().read());
    stop.abort();
    await assert.rejects(aborted, { code: 'CANCELLED' });
    account.assertReplays(1);
    assert.deepEqual(await others, new Array(CALLS).fill({ events: EVENTS }));
    account.assertReplays(2);
    resume();
    assert.deepEqual(await first, { events: EVENTS });
  }),
);

test(
  'commands succeed if no snapshot can be saved or decoded',
  withHistory(async ({ client, context }) => {
    captureWarnings(context);
    const failing = (): never => assert.fail('unsupported');
    for (const snapshot of [
      { name: 'unsaved', serialize: failing, deserialize: failing },
      { name: 'undecoded', serialize: String, deserialize: failing },
    ]) {
      const receipts = await concurrently(() => new Account(client, snapshot).open().change(() => NEXT));
      assert.equal(new Set(receipts.map((receipt) => receipt?.state.events)).size, CALLS);
    }
  }),
);

test(
  'no load waits for a short replay, or for one that may not save a snapshot',
  withStream(async ({ client, connectWith, context }) => {
    const claims = context.mock.method(LongReplays.prototype, 'claim').mock;
    await fill(client, '/a/1', 200);
    await concurrently(() => new Account(client).open().read());
    await fill(client, '/a/1', 500);
    const reader = new Account(await connectWith({ actions: ['read'] }));
    await concurrently(() => reader.open().read());
    assert.equal(claims.callCount(), 0);
    await new Account(client).open().read();
    assert.equal(claims.callCount(), 1);
  }),
);
