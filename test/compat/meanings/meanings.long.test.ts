import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LAST_RELEASE } from '../../cluster/compat/release-build.ts';
import { scaled } from '../../support/scale.ts';
import { differencesOf, reportOf } from './differences.ts';
import { reasonFor } from './known-differences.ts';
import { outcomesOf } from './outcomes.ts';
import { programOf } from './programs.ts';

const { MEANINGS_SEED: seed, MEANINGS_PROGRAMS: count } = process.env;
const length = Number(count ?? scaled(300, 3000));
const programs = Array.from({ length }, (_, at) => programOf(Number(seed ?? 1) + at));

const [released, outcomes] = await Promise.all([outcomesOf(programs, LAST_RELEASE), outcomesOf(programs)]);

test('generated programs store and select the same events as with the last release', () => {
  const differences = differencesOf(programs, released, outcomes).filter((each) => reasonFor(each) === undefined);
  const seeds = [...new Set(differences.map(({ program }) => program.seed))];
  const reports = differences.slice(0, 3).map(reportOf).join('\n\n');
  assert.ok(seeds.length === 0, `the programs of these seeds differ: ${seeds.join(', ')}\n\n${reports}`);
});

const needsDefaultSeeds = { skip: (seed ?? count) !== undefined && 'other seeds need not cover every case' };

test('the programs do not merely agree by failing', needsDefaultSeeds, () => {
  const crashes = outcomes.filter(({ observed }) => observed['error'] === 'no code');
  assert.deepEqual(crashes, []);
  const kinds = programs.map(
    (each) => `${each.family} ${'call' in each ? each.call : 'name' in each ? each.name : ''}`,
  );
  assert.deepEqual(new Set(kinds.filter((_, at) => !outcomes[at]?.observed['error'])), new Set(kinds));
});

test('the comparison reports a changed result, and a refusal that is gone', needsDefaultSeeds, () => {
  const changed = released.map(({ observed: { error: _, ...observed }, messages }) => ({
    observed: { ...observed, tags: ['other'] },
    messages,
  }));
  const unlisted = differencesOf(programs, released, changed).filter((each) => reasonFor(each) === undefined);
  assert.deepEqual(new Set(unlisted.map(({ key }) => key)), new Set(['tags', 'refusal']));
  assert.equal(unlisted.length, programs.length);
});
