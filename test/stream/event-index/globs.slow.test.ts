/** Random globs select the same events through the index as in a scan, whatever has happened to the index. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, seededRandom } from '../../../src/base/index.ts';
import { compileErasureSelector, eventsInRows, packBody } from '../../../src/codecs/index.ts';
import {
  compileNamespaces,
  compileQuery,
  ERASED_NAMESPACE,
  type Event,
  formatEventId,
  narrowed,
} from '../../../src/event/index.ts';
import { ComponentPattern } from '../../../src/stream/event-index/keys/component-keys.ts';
import { type Stream, UNSLICED } from '../../../src/stream/index.ts';
import { scaled } from '../../support/scale.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { referenceFilter } from '../../support/selection/reference-filter.ts';
import { deposit, filesWith, filled, finished } from './filled-stream.ts';
import { addRandomTags, compareDueCopies, scanAll, searched } from './scan-model.ts';

const SECRET = 'classified';
const linesOf = (events: readonly Event[]) => events.map(({ id, tags }) => `${id.counter} ${tags}`);

async function compare(stream: Stream, all: readonly Event[], draws: RandomInputs): Promise<void> {
  await compareDueCopies(stream, all, draws);
  const targets = [draws.pick(all), draws.pick(all)];
  const terms = draws.query(targets);
  const scope = draws.maybe(draws.globsFor(targets[0].namespace), 0.2);
  const own = compileQuery(terms);
  const query = scope ? { ...own, namespaces: narrowed(own.namespaces, compileNamespaces({ globs: scope })) } : own;
  const title = JSON.stringify({ ...terms, scope });
  const expected = all.filter(referenceFilter(terms, scope));
  const found = await searched(stream, query, draws);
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
  test(`globs equal a scan across merges, added tags, erasures and retention, with seed ${seed}`, async () => {
    const draws = new RandomInputs(seededRandom(seed));
    const { cluster, stream, files } = await filled(deposit, seed % 2 === 0 ? 16_384 : 65_536, 0);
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
      for (let record = 0; record < 25; record++) {
        const events = draws.batch(stream.state.nextCounter);
        if (draws.chance(0.1)) events.push(draws.event(draws.namespace(`/${SECRET}/#/paid`)));
        await finished(cluster, stream.submit(packBody(events)));
      }
      await addRandomTags(cluster, 1, draws);
      await check();
    };
    await grow();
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
