import assert from 'node:assert/strict';
import type { Erasure } from '../../../../src/client/index.ts';
import { settled } from '../../mixed/settled.ts';
import { eventsOf } from '../../mixed/stream-ledger.ts';
import type { LoadContext, Verify } from './load.ts';

/** Adds people and erases random ones, so that purges also rewrite old segments. */
export function erasures({ clients: [reader, client], progress }: LoadContext): Verify {
  const kept: string[] = [];
  const erased = new Set<string>();
  let people = 0;
  let last: Erasure | undefined;
  progress.demand('erasures', async () => {
    const added = [people++, people++].map((number) => `/people/${number}`);
    await client.append(added.map((namespace) => ({ namespace, tags: [`person:${namespace}`], data: namespace })));
    kept.push(...added);
    // Most are recent, because rewriting a segment is the most expensive step of the load.
    const [person = ''] = kept.splice(Math.random() < 0.1 ? Math.floor(Math.random() * kept.length) : -1, 1);
    const erasure = await client.erase({ tags: [`person:${person}`] });
    last = erasure;
    erased.add(person);
    assert.deepEqual(await eventsOf(reader, { glob: person, consistency: 'confirmed' }), []);
  });
  return async (events) => {
    const stored = new Set(events.map(({ namespace }) => namespace));
    for (const person of kept) assert.ok(stored.has(person), `${person} is lost`);
    for (const person of erased) assert.ok(!stored.has(person), `${person} was erased, but is stored`);
    await settled('the last purge', last?.purged() ?? assert.fail());
  };
}
