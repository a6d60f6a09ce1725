/** Random globs equal a scan in a store whose index 0.4.0 wrote, and an erasure leaves nothing in the old files. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { importFrom } from '../../../scripts/compat/checkout-modules.ts';
import { seededRandom } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { open } from '../../../src/node/index.ts';
import { scratchDirectory } from '../../storage/fixture.ts';
import { scaled } from '../../support/scale.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { referenceFilter } from '../../support/selection/reference-filter.ts';
import { filesHolding, newMarker } from '../../support/stored-markers.ts';
import { until } from '../../support/until.ts';
import { releaseBuild } from '../compat/release-build.ts';

/** Appends events, adds tags to some, and erases others. */
async function change(client: FlotillaClient, draws: RandomInputs, records: number): Promise<void> {
  for (let record = 0; record < records; record++) await client.append(draws.events());
  const all = (await Array.fromAsync(client.read())).filter(({ type }) => type !== 'marked');
  const sample = () => all.filter(() => draws.random() < 0.03);
  await client.addTags(sample().map(({ id }) => ({ id, tags: draws.tags(1) })));
  await (await client.erase({ ids: sample().map(({ id }) => id) })).purged();
}

async function compare(client: FlotillaClient, draws: RandomInputs): Promise<void> {
  const all = await Array.fromAsync(client.read());
  const newest = new Map(all.map((event) => [event.namespace, event]));
  const linesOf = (events: typeof all) => events.map(({ id, namespace, tags }) => `${id} ${namespace} ${tags}`);
  for (let round = 0; round < 20; round++) {
    const sample = draws.pick(all);
    const [glob, tag] = [draws.globFor(sample.namespace), draws.maybe(sample.tags?.at(-1))];
    const selects = referenceFilter({ globs: [glob] });
    const matching = all.filter(({ namespace }) => selects({ namespace }));
    const options = {
      glob,
      ...(tag && { tags: [tag] }),
      backwards: draws.random() < 0.5,
      latest: draws.random() < 0.3,
    };
    const expected = matching
      .filter((event) => !options.latest || newest.get(event.namespace) === event)
      .filter(({ tags }) => tag === undefined || tags?.includes(tag));
    if (options.backwards) expected.reverse();
    assert.deepEqual(linesOf(await Array.fromAsync(client.read(options))), linesOf(expected), JSON.stringify(options));
    const listed = await Array.fromAsync(client.namespaces(glob));
    const names = listed.flatMap(({ namespace, count }) => new Array(count).fill(namespace));
    assert.deepEqual(names.sort(), matching.map(({ namespace }) => namespace).sort(), glob);
  }
}

for (let seed = 1; seed <= scaled(1, 20); seed++)
  test(`globs equal a scan after the index of 0.4.0 is rebuilt, with seed ${seed}`, async (context) => {
    const [draws, dataDir] = [new RandomInputs(seededRandom(seed)), await scratchDirectory(context)];
    const options = { dataDir, flags: { 'segment-bytes': '1MiB' } };
    const oldRuns = () => readdirSync(join(dataDir, 'node-1/groups/1/index')).filter((name) => name.endsWith('.run'));
    const markers = [newMarker(), newMarker()];
    const released = await importFrom<{ open: typeof open }>(await releaseBuild('d3fca2f'), 'src/node/index.ts');
    {
      await using old = await released.open(options);
      await old.client.append(markers.map((marker) => ({ namespace: `/users/${marker}/paid`, type: 'marked' })));
      for (const records of [80, 20]) await change(old.client, draws, records);
    }
    assert.notDeepEqual(oldRuns(), []);

    await using store = await open(options);
    const { client } = store;
    const erase = async (marker: string): Promise<void> => {
      const holders = async () => (await filesHolding(dataDir, [marker])).get(marker);
      assert.notDeepEqual(await holders(), []);
      const erasure = await client.erase({ glob: `/*/${marker}/**` });
      await compare(client, draws);
      await erasure.purged();
      assert.deepEqual(await holders(), []);
    };
    await compare(client, draws);
    assert.deepEqual(oldRuns(), []);
    await erase(markers[0]);
    await change(client, draws, 20);
    await erase(markers[1]);
    await client.setStream({ maxEvents: 900 });
    await until(
      'events have expired',
      async () => (await Array.fromAsync(client.read({ backwards: true }))).length <= 900,
    );
    await compare(client, draws);
  });
