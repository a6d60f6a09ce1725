import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FilterOptions } from '../../../src/client/index.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { SNAPSHOT } from './fixture.ts';

test(
  'each query has its own snapshot, regardless of the order of its items',
  withTestCluster({}, async ({ client }) => {
    const load = async (query: Pick<FilterOptions, 'glob' | 'types' | 'tags' | 'anyOf'>): Promise<string> => {
      let replayed = 0;
      const evolve = (count: number): number => {
        replayed++;
        return count + 1;
      };
      const state = await client.aggregate(query, 0, evolve, { snapshot: SNAPSHOT }).read();
      return `${replayed} of ${state}`;
    };
    const fill = (count: number, type: string, tag: string) =>
      client.append(Array.from({ length: count }, () => ({ namespace: '/a', type, tags: [tag] })));
    await fill(5, 'x', 'a');
    await fill(6, 'y', 'b');
    const anyOf = [{ tags: ['a'] }, { types: ['y'] }];
    const queries = [{ glob: '/a' }, { glob: '/a', tags: ['a'] }, { glob: '/a', types: ['y'] }, { anyOf }];
    const loadAll = () => Promise.all(queries.map(load));
    assert.deepEqual(await loadAll(), ['11 of 11', '5 of 5', '6 of 6', '11 of 11']);
    await fill(1, 'x', 'a');
    assert.deepEqual(await loadAll(), ['1 of 12', '1 of 6', '0 of 6', '1 of 12']);
    assert.equal(await load({ anyOf: anyOf.toReversed() }), '1 of 12');
  }),
);
