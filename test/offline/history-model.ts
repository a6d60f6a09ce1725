/** What a stream should contain. It is a list of ids, and knows nothing of gaps, incarnations or log records. */
import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../src/client/index.ts';
import { counterOf, idsOf } from './ancestry-fixture.ts';

export interface Entry {
  readonly id: string;
  readonly kind: 'order' | 'file' | 'timer' | 'parked' | 'due';
  readonly tag: string;
  /** The id of the event that this is a copy of. */
  readonly original?: string | undefined;
}

export const EVERYTHING = ['/**', '/$*/**'];

export class History {
  entries: Entry[] = [];
  /** The number of entries that retention has removed. */
  expired = 0;
  /** Like `expired`, but it includes the removals that a restore has undone. */
  removals = 0;
  /** The number of expired entries that an erasure has also removed from the disk. */
  destroyed = 0;
  /** The number of entries whose retention a restore has undone, so that their earlier states no longer apply. */
  rewritten = 0;
  erased = new Set<string>();
  /** The orders that were acknowledged or parked, and the timers that were released or cancelled. */
  settled = new Set<string>();
  /** Identifies the last rebuild of the projection. */
  build = 0;

  clone(): History {
    return Object.assign(new History(), structuredClone(this));
  }

  get retained(): Entry[] {
    return this.entries.slice(this.expired);
  }

  get readable(): Entry[] {
    return this.retained.filter(({ id }) => !this.erased.has(id));
  }

  has(sought: string): boolean {
    return this.entries.some(({ id }) => id === sought);
  }

  open(wanted: Entry['kind']): Entry[] {
    return this.readable.filter(({ id, kind }) => kind === wanted && !this.settled.has(id));
  }

  /** Erases these events and their copies, and returns all of them. */
  erase(ids: ReadonlySet<string>): Entry[] {
    const covered = this.entries.filter(({ id, original = id }) => ids.has(id) || ids.has(original));
    for (const { id } of covered) this.erased.add(id);
    return covered;
  }
}

export function ids(entries: readonly Entry[]): string[] {
  return entries.map(({ id }) => id);
}

/** Compares everything that a client can read or count with the model. */
export async function assertEqualsModel(client: FlotillaClient, history: History, tag: string): Promise<void> {
  const { readable, retained } = history;
  assert.deepEqual(await idsOf(client.read({ glob: EVERYTHING })), ids(readable), 'readable events');
  const originals = readable.filter(({ original }) => original === undefined);
  assert.deepEqual(await idsOf(client.read({ backwards: true })), ids(originals).reverse(), 'backwards');
  assert.deepEqual(await idsOf(client.read({ last: 5 })), ids(originals).slice(-5), 'the last events');
  const tagged = originals.filter((entry) => entry.tag === tag);
  assert.deepEqual(await idsOf(client.read({ tags: [tag] })), ids(tagged), 'events by tag');
  const namespaces = await Array.fromAsync(client.namespaces());
  assert.equal(
    namespaces.reduce((sum, { count }) => sum + count, 0),
    originals.length,
    'namespace counts',
  );

  const { events, firstId, lastId } = await client.stream();
  assert.deepEqual(
    [events, firstId ?? '', lastId ?? ''],
    [retained.length, retained[0]?.id ?? '', retained.at(-1)?.id ?? ''],
  );
  assert.deepEqual((await idsOf(client.scheduled())).sort(), ids(history.open('timer')), 'pending timers');

  const group = client.group('mail');
  const { backlog, backlogComplete, parked, lag, skipped } = await group.info();
  const [waiting, copies] = [history.open('order').length, history.open('parked').length];
  if (backlogComplete) assert.deepEqual({ backlog, parked }, { backlog: waiting, parked: copies });
  assert.equal((await Array.fromAsync(group.parked())).length, copies, 'parked events');
  assert.ok(waiting <= lag && lag <= retained.length, `lag ${lag}`);
  assert.ok(skipped <= history.removals, `${skipped} skipped`);
  for (const each of await client.projections())
    assert.ok(each.lag <= Math.max(1, history.entries.length), `projection lag ${each.lag}`);
}

/** Checks an id of any history as a position in this one. */
export async function assertPosition(client: FlotillaClient, history: History, id: string): Promise<void> {
  const read = () => idsOf(client.read({ glob: EVERYTHING, startAfter: id }));
  const at = history.entries.findIndex((entry) => entry.id === id);
  if (at === -1) {
    await assert.rejects(read, { code: 'POSITION_MISMATCH' }, `reading after the lost ${id}`);
    await assert.rejects(client.get(id), { code: 'POSITION_MISMATCH' }, `getting the lost ${id}`);
  } else if (at < history.expired - 1) await assert.rejects(read, { code: 'POSITION_REMOVED' });
  else
    assert.deepEqual(
      await read().catch(String),
      ids(history.readable).filter((each) => counterOf(each) > counterOf(id)),
    );
}
