import assert from 'node:assert/strict';
import { test } from 'node:test';
import { scaled } from '../../support/scale.js';
import { type Difference, differencesOf, reportOf } from './differences.js';
import { RELEASES, type Release, reasonFor, tagChanges, UPGRADE_VARIABLES } from './known-differences.js';
import { type Outcome, outcomesOf } from './outcomes.js';
import { programOf } from './programs.js';

const { MEANINGS_SEED: seed, MEANINGS_PROGRAMS: count } = process.env;
const length = Number(count ?? scaled(300, 3000));
const programs = Array.from({ length }, (_, at) => programOf(Number(seed ?? 1) + at));

const runs = new Map<string, Promise<Outcome[]>>();

function outcomesWith(build: Release | 'current', variables?: object): Promise<Outcome[]> {
  // No release that is compared as the later build reads the variables, so each needs only one run.
  const key = build === 'current' ? JSON.stringify([variables]) : build;
  const run =
    runs.get(key) ??
    (build === 'current' ? outcomesOf(programs, undefined, variables) : outcomesOf(programs, RELEASES[build]));
  runs.set(key, run);
  return run;
}

async function unlisted(release: Release, later: Release | 'current'): Promise<Difference[]> {
  const [before, after] = await Promise.all([outcomesWith(release), outcomesWith(later, UPGRADE_VARIABLES[release])]);
  return differencesOf(programs, before, after).filter((each) => reasonFor(each, release) === undefined);
}

for (const release of Object.keys(RELEASES) as Release[])
  test(`generated programs store and select the same events as with ${release}`, async () => {
    const differences = await unlisted(release, 'current');
    const seeds = [...new Set(differences.map(({ program }) => program.seed))];
    const reports = differences.slice(0, 3).map(reportOf).join('\n\n');
    assert.ok(seeds.length === 0, `the programs of these seeds differ: ${seeds.join(', ')}\n\n${reports}`);
  });

const needsDefaultSeeds = { skip: (seed ?? count) !== undefined && 'other seeds need not cover every case' };

test('the programs do not merely agree by failing', needsDefaultSeeds, async () => {
  const outcomes = await outcomesWith('current');
  const crashes = outcomes.filter(({ observed }) => observed['error'] === 'no code');
  assert.deepEqual(crashes, []);
  const kinds = programs.map(
    (each) => `${each.family} ${'call' in each ? each.call : 'name' in each ? each.name : ''}`,
  );
  assert.deepEqual(new Set(kinds.filter((_, at) => !outcomes[at]?.observed['error'])), new Set(kinds));
});

const growth = ({ before, after }: Difference): number =>
  [after['stored']].flat().length - [before['stored']].flat().length;

const BREAKS: Readonly<Record<string, (difference: Difference) => boolean>> = {
  'lets a passed parameter weaken a rule': (each) =>
    each.program.family === 'rule' && each.program.outer.length > 0 && each.key === 'stored' && growth(each) > 0,
  'erases more than a variable selects': (each) =>
    each.program.family === 'command' && each.program.name === 'erase' && growth(each) < 0,
  'drops a passed tag': (each) => each.key === 'tags' && tagChanges(each).dropped.includes('customer:bob'),
  "upcasts new data because of another event's metadata": ({ program, before, after }) =>
    program.family === 'write' &&
    program.origin === 'literal with type' &&
    Number(after['amount']) > Number(before['amount']),
};

for (const [name, isBreak] of Object.entries(BREAKS))
  test(`the comparison with 0.3.0 finds that 0.4.0 ${name}`, needsDefaultSeeds, async () => {
    assert.ok((await unlisted('0.3.0', '0.4.0')).some(isBreak));
  });

test('the comparison with 0.4.0 finds that 0.5.0 accepts an empty list of globs', needsDefaultSeeds, async () => {
  const reports = (await unlisted('0.4.0', '0.5.0')).map(reportOf);
  assert.ok(reports.some((report) => /^an input that the release refused is accepted.*glob: \[\]/s.test(report)));
});
