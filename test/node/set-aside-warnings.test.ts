import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, type GroupId, groupId, LIMITS, logIndex } from '../../src/base/index.js';
import { QuarantineMonitor } from '../../src/cluster/index.js';
import { ClusterMachine } from '../../src/machine/cluster/index.js';
import { SILENT_LOGGER } from '../support/fakes/group-parts.js';
import { ManualClock } from '../support/fakes/manual-clock.js';

const LOGS = { name: 'logs', group: groupId(2), incarnation: '' };

/** A node with one folder, which knows of no stream until its cluster has a leader. */
function watching(groups: readonly GroupId[] | undefined) {
  const world = { hasLeader: true, hasMajority: false, asked: 0, logged: 0 };
  const clock = new ManualClock();
  const confirmReadIndex = async () => {
    if (!world.hasLeader) throw new FlotillaError('NO_LEADER', 'no leader');
    cluster.state = { ...cluster.state, streams: [LOGS] };
    return logIndex(1);
  };
  const cluster = { state: ClusterMachine.initial().state, group: { confirmReadIndex } };
  const watch = new QuarantineMonitor({
    cluster,
    clock,
    logger: { ...SILENT_LOGGER, warn: () => void world.logged++ },
    folders: async () => [{ path: 'damaged-1', groups }],
    hasMajority: async () => {
      world.asked++;
      return world.hasMajority;
    },
  });
  watch.start();
  const nextWarning = async (): Promise<string> => {
    clock.stall(LIMITS.setAsideCheckMs);
    clock.runTimers();
    await watch.idle();
    return watch.warnings.join('\n');
  };
  return { world, watch, nextWarning };
}

test('a stream is not taken for deleted while the catalogue may lag behind', async () => {
  const { world, nextWarning } = watching([LOGS.group]);
  world.hasLeader = false;
  assert.match(await nextWarning(), /^keep damaged-1.*not known yet/);
  world.hasLeader = true;
  assert.match(await nextWarning(), /^keep damaged-1.*logs \(group 2\)/);
});

test('a folder that cannot be read is not taken for empty', async () => {
  assert.match(await watching(undefined).nextWarning(), /^keep damaged-1/);
});

test('a stream that has shown its majority is not woken again, and the log says so once', async () => {
  const { world, nextWarning } = watching([LOGS.group]);
  await nextWarning();
  world.hasMajority = true;
  assert.match(await nextWarning(), /^damaged-1 uses disk space/);
  const before = { ...world };
  await nextWarning();
  assert.deepEqual(world, before);
});

test('a stream must show its majority again after another quarantine', async () => {
  const { world, watch, nextWarning } = watching([LOGS.group]);
  world.hasMajority = true;
  assert.match(await nextWarning(), /^damaged-1 uses disk space/);
  world.hasMajority = false;
  watch.recheck(LOGS.group);
  assert.match(await nextWarning(), /^keep damaged-1/);
});
