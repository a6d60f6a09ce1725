/** Passes every form of empty selection to every call that takes one, which random programs would take long to do. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LAST_RELEASE } from '../../cluster/compat/release-build.ts';
import { literal } from './draws.ts';
import { type Outcome, outcomesOf } from './outcomes.ts';

const termsWith = (glob: string, subtree: string): object[] => [
  {},
  { [glob]: ['/a'] },
  { [glob]: [] },
  { [glob]: undefined },
  { types: [] },
  { [subtree]: [] },
  { [glob]: [], types: [] },
  { [glob]: [], tags: ['t'] },
  { [glob]: [], [subtree]: ['/a'] },
  { [glob]: ['/a'], types: [] },
  { [glob]: [], types: [], exclude: [], where: [], ignoreCase: false },
];

const OF_BOTH_CLIENTS = [
  'all(store.read(terms))',
  'store.group(name, terms).create()',
  'store.group(name).create().then(() => store.group(name).set(terms))',
  'store.projection(name, terms)',
  'store.aggregate(terms, 0, (count) => count + 1).read()',
];

const OF_CLIENT = [
  ...['client', 'typed'].flatMap((store) => OF_BOTH_CLIENTS.map((call) => call.replaceAll('store', store))),
  'all(client.scheduled(terms))',
  'client.channel(name).create(terms)',
  'client.webhook(name).create({ url, start: "end", ...terms }).then(() => client.webhook(name).delete())',
  'client.append([{ namespace: "/b" }], { expectNone: [terms] })',
  'all(group.parked(terms))',
  'group.replayParked(terms)',
  "group.retryNow('glob' in terms ? { ids: terms.glob } : {})",
  "send({ op: 'subscribe', id: name, ...terms })",
];

const OF_HTTP = [
  "post('channels', { name, filter: terms })",
  "post('groups', { name, settings: { filter: terms } })",
  "post('webhooks', { name, fromNow: true, settings: { url, filter: terms } })" +
    '.then(() => client.webhook(name).delete())',
  "client.projection('p').create().then(() => post('projections/p/rebuild', { filter: terms }))",
  "post('events', { namespace: '/b' }, { 'append-condition': JSON.stringify(terms) })",
];

const programs = [
  ...OF_CLIENT.flatMap((call) => termsWith('glob', 'subtree').map((terms) => ({ call, terms }))),
  ...OF_HTTP.flatMap((call) => termsWith('globs', 'subtrees').map((terms) => ({ call, terms }))),
].map(({ call, terms }) => ({
  call,
  label: `${call} with ${literal(terms)}`,
  source: `const client = await sharedStream([{ namespace: '/b' }]);
const [typed, group] = [client.typed(defineEvents({ '/a': v.any(), '/b': v.any() })), client.group('g')];
const terms = ${literal(terms)};
await group.create();
await ${call};`,
}));

const resultsOf = (outcomes: Outcome[]): string[] =>
  outcomes.map(({ observed }, at) => `${programs[at]?.label}: ${observed['error'] ?? 'accepted'}`);

test('the same selections are refused as in the last release', async () => {
  const [before, after] = await Promise.all([outcomesOf(programs, LAST_RELEASE), outcomesOf(programs)]);
  assert.deepEqual(resultsOf(after), resultsOf(before));
  const working = programs.filter((_, at) => !after[at]?.observed['error']).map(({ call }) => call);
  assert.deepEqual(new Set(working), new Set([...OF_CLIENT, ...OF_HTTP]));
});
