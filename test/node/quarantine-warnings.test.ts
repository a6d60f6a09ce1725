import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, type GroupId, groupId, LIMITS, logIndex } from '../../src/base/index.ts';
import { QuarantineMonitor } from '../../src/cluster/index.ts';
import { ClusterMachine } from '../../src/state-machines/cluster/index.ts';
import { SILENT_LOGGER } from '../support/fakes/group-parts.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

const LOGS = { name: 'logs', group: groupId(2), incarnation: '' };

/** Simulates a node with one quarantine directory. Its catalogue is empty until the cluster has a leader. */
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
    clock.stall(LIMITS.quarantineCheckMs);
    clock.runTimers();
    await watch.idle();
    return watch.warnings.join('\n');
  };
  return { world, watch, nextWarning };
}

test('does not assume that a stream is deleted while the catalogue may be stale', async () => {
  const { world, nextWarning } = watching([LOGS.group]);
  world.hasLeader = false;
  assert.match(await nextWarning(), /^keep damaged-1.*not known yet/);
  world.hasLeader = true;
  assert.match(await nextWarning(), /^keep damaged-1.*logs \(group 2\)/);
});

test('does not treat an unreadable quarantine directory as empty', async () => {
  assert.match(await watching(undefined).nextWarning(), /^keep damaged-1/);
});

test('does not recheck a stream or log again once its majority is confirmed', async () => {
  const { world, nextWarning } = watching([LOGS.group]);
  await nextWarning();
  world.hasMajority = true;
  assert.match(await nextWarning(), /^damaged-1 uses disk space/);
  const before = { ...world };
  await nextWarning();
  assert.deepEqual(world, before);
});

test('rechecks the majority of a stream after another quarantine', async () => {
  const { world, watch, nextWarning } = watching([LOGS.group]);
  world.hasMajority = true;
  assert.match(await nextWarning(), /^damaged-1 uses disk space/);
  world.hasMajority = false;
  watch.recheck(LOGS.group);
  assert.match(await nextWarning(), /^keep damaged-1/);
});
