/** Random globs select the same events through the index as in a scan, whatever has happened to the index. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { finish, LIMITS, seededRandom } from '../../../src/base/index.js';
import {
  compileQuery,
  dueNamespace,
  ERASED_NAMESPACE,
  type Event,
  formatEventId,
  globListsOf,
  matchesQuery,
  type Query,
} from '../../../src/event/index.js';
import { ComponentPattern, componentKeysOf } from '../../../src/stream/event-index/keys/component-keys.js';
import { type Stream, UNSLICED } from '../../../src/stream/index.js';
import { withDueCopies } from '../../../src/stream/lookup/due-copies.js';
import { selected } from '../../../src/stream/lookup/selected.js';
import { compileErasureSelector, eventsInRows, packBody } from '../../../src/wire/index.js';
import { scaled } from '../../support/scale.js';
import { allowFormat, deposit, filesWith, filled, finished } from './filled-stream.js';
import { GlobInputs, SECRET } from './glob-inputs.js';
import { addRandomTags, scanAll } from './scan-model.js';

const linesOf = (events: readonly Event[]) => events.map(({ id, tags }) => `${id.counter} ${tags}`);

async function searched(stream: Stream, query: Query, backwards: boolean, limit: number): Promise<Event[]> {
  const search = stream.search(query, { backwards, limit });
  const steps: Event[][] = [];
  for (let [from, to] = [stream.first.index + 1, stream.group.commitIndex]; from <= to; ) {
    const found = await search.next(from, to);
    steps.push(finish(selected(found, query, stream.first.firstCounter - 1)));
    [from, to] = backwards ? [from, found.through - 1] : [found.through + 1, to];
  }
  return (backwards ? steps.reverse() : steps).flat();
}

async function compare(stream: Stream, all: readonly Event[], draws: GlobInputs): Promise<void> {
  const query = draws.queryOver(all);
  const title = JSON.stringify([globListsOf(query.namespaces), query.items]);
  const expected = all.filter((event) => matchesQuery(query, event));
  const found = await searched(stream, query, draws.random() < 0.5, draws.pick([1, 50, 1000]));
  assert.deepEqual(linesOf(found), linesOf(expected), title);
  const rows = await stream.load(query, { through: stream.group.commitIndex });
  if (rows !== undefined) assert.deepEqual(linesOf(eventsInRows(rows.bytes)), linesOf(expected), title);
  const [tagName, limit, afterCounter] = [
    draws.pick(['user', 't']),
    draws.pick([1, 20]),
    draws.maybe(draws.pick(all).id.counter) ?? 0,
  ];
  const untagged = expected.filter(
    ({ id, tags }) => id.counter > afterCounter && !tags?.some((tag) => tag.startsWith(`${tagName}:`)),
  );
  const page = await stream.untagged({ query, tagName, limit, afterCounter, slices: UNSLICED });
  assert.deepEqual(
    [linesOf(page.events), page.nextAfter],
    [linesOf(untagged.slice(0, limit)), untagged[limit - 1]?.id.counter],
    title,
  );
}

for (let seed = 1; seed <= scaled(2, 60); seed++)
  test(`globs equal a scan across an upgrade, added tags, erasures and retention, with seed ${seed}`, async () => {
    const draws = new GlobInputs(seededRandom(seed));
    const { cluster, stream, files } = await filled(deposit, seed % 2 === 0 ? 16_384 : 65_536, 0, 2);
    const erased = new Set<number>();
    const visible = async () =>
      (await scanAll(cluster, 1)).filter(
        ({ id, namespace }) => namespace !== ERASED_NAMESPACE && !erased.has(id.counter),
      );
    const check = async () => {
      const all = await visible();
      for (let round = 0; round < 15; round++) await finished(cluster, compare(stream, all, draws));
    };
    const grow = async () => {
      for (let record = 0; record < 25; record++) await finished(cluster, stream.submit(packBody(draws.events())));
      await addRandomTags(cluster, 1, draws);
      await check();
    };
    await grow();
    allowFormat(cluster, 3);
    const secrets = Array.from({ length: 20 }, (_, at) => ({ ...deposit(at), namespace: `/${SECRET}/${at}` }));
    await finished(cluster, stream.submit(packBody(secrets)));
    await grow();
    await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
    await grow();

    const traces = [SECRET, Buffer.from(new ComponentPattern(SECRET).literals[0].prefix, 'latin1')];
    for (const trace of traces) assert.notDeepEqual(await filesWith(trace, files), []);
    const ids = (await visible())
      .filter(({ namespace }) => namespace.includes(SECRET) || draws.random() < 0.02)
      .map(({ id }) => id);
    const selector = compileErasureSelector({ ids: ids.map(formatEventId) });
    await finished(cluster, stream.eraser.erase({ selector, account: '', reason: '' }));
    for (const { counter } of ids) erased.add(counter);
    await check();
    const counters = ids.map(({ counter }) => [counter, counter] as const);
    await finished(cluster, stream.index.purge({ through: stream.state.erasureIndex, counters }));
    for (const trace of traces) assert.deepEqual(await filesWith(trace, files), []);
    await check();

    await finished(cluster, stream.changeSettings({ maxEvents: 900 }));
    await cluster.advance(2 * LIMITS.retentionCheckMs);
    assert.ok(stream.first.firstCounter > 1);
    await check();
    assert.deepEqual(cluster.node(1).fatal, []);
  });

test('each literal of a matching glob accepts a key of the name, and of its due copy', () => {
  const draws = new GlobInputs(seededRandom(1));
  let matched = 0;
  for (let round = 0; round < 5000; round++) {
    const name = draws.nameOf(draws.template());
    const ignoreCase = draws.maybe(true);
    const glob = draws.globFor(ignoreCase ? name.toUpperCase() : name);
    const { namespaces } = withDueCopies(compileQuery({ globs: [glob], ignoreCase }));
    for (const stored of [name, dueNamespace(name)].filter(namespaces.matches)) {
      const keys = componentKeysOf(stored, '');
      const finds = (pattern: ComponentPattern) =>
        pattern.literals.every(
          (literal) =>
            keys.some((key) => key.startsWith(literal.prefix) && pattern.mayMatch(key, literal)) &&
            keys.every((key) => pattern.mayMatch(key)),
        );
      for (const globs of globListsOf(namespaces))
        assert.ok(
          globs.some((each) => finds(new ComponentPattern(each))),
          `${glob} ${stored}`,
        );
      matched++;
    }
  }
  assert.ok(matched > 5000, `${matched} names matched`);
});
