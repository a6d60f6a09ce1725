import assert from 'node:assert/strict';
import { test } from 'node:test';
import { importFrom } from '../../scripts/compat/checkout-modules.ts';
import { chooseHistory } from '../../src/backup/index.ts';
import { LAST_RELEASE, releaseBuild } from '../cluster/compat/release-build.ts';
import { DAY_MS, MINUTE_MS, Site } from './fixture.ts';

const released = await importFrom(await releaseBuild(LAST_RELEASE), 'src/backup/index.ts');

/** A cluster whose uploader alternates between this version and the last release, as in a rolling upgrade. */
function setUp() {
  const site = new Site();
  const cluster = site.start();
  const { store } = site;
  const options = { store, clusterId: cluster.clusterId, keepMs: 30 * DAY_MS, purgeDelayMs: DAY_MS };
  const rollBack = () => {
    cluster.backup = new released.ContinuousBackup({ utcMs: () => site.nowMs, ...options });
  };
  const upgrade = () => {
    cluster.backup = cluster.newBackup();
  };
  const damages = async (choose = chooseHistory) => (await choose(store)).verify();
  return { site, cluster, rollBack, upgrade, damages };
}

for (const harm of ['missing', 'corrupt'])
  for (const isDeleted of [false, true])
    test(`the last release continues after a ${harm} delta of a ${isDeleted ? 'deleted' : 'live'} stream`, async () => {
      const { site, cluster, rollBack, upgrade, damages } = setUp();
      const orders = cluster.create('orders');
      for (const text of ['a', 'b', 'secret']) {
        cluster.main.append(text);
        orders.append('an order');
        await cluster.round();
      }
      if (isDeleted) cluster.streams.delete('orders');
      await cluster.round();
      const [, key] = site.keys('delta');
      if (harm === 'missing') site.store.objects.delete(key);
      else site.store.objects.set(key, Buffer.from('corrupt'));
      site.nowMs += 11 * MINUTE_MS;
      await cluster.backup.maintain();
      assert.notDeepEqual(site.keys('manifest'), []);

      rollBack();
      await cluster.settle();
      assert.deepEqual(await site.texts(), ['a', 'b', 'secret']);
      assert.deepEqual(await damages(released.chooseHistory), await damages());
      assert.match((await damages()).join(), isDeleted ? /the deleted stream orders may lack events$/ : /^$/);

      upgrade();
      const index = cluster.main.erase(3);
      await cluster.round();
      await cluster.settle((isDeleted ? 31 : 2) * DAY_MS);
      const { problems, streams } = cluster.backup.status();
      assert.deepEqual([problems, await damages(), await site.holding('secret')], [[], [], []]);
      assert.equal(streams[0].purgedThrough, index);
    });
