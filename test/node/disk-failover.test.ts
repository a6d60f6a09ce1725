import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { FlotillaError } from '../../src/base/index.ts';
import { DiskFailover } from '../../src/node/disk-failover.ts';
import { DiskMonitor } from '../../src/storage/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

const HOUR_MS = 3_600_000;

/** A node with two peers. `times` holds the duration of its own disk operations, and of each peer's test. */
function fixture() {
  const clock = new ManualClock();
  const times = { read: 0, write: 0, 2: 0, 3: 0 };
  const lines = [];
  const changes = [];
  const log = (_, line) => lines.push(line);
  const logger = { info: log, warn: log, error: log };
  const after = (ms) => (ms instanceof Error ? Promise.reject(ms) : new Promise((done) => clock.after(ms, done)));
  const monitor = new DiskMonitor(clock, logger);
  const disk = monitor.watch({
    writeFile: () => after(times.write),
    list: () => after(times.read),
    readFile: () => after(times.read),
    remove: async () => undefined,
  });
  monitor.directory = { disk, path: '/data' };
  const group = {
    isWithdrawn: false,
    withdrawFor(healthy) {
      this.isWithdrawn = healthy.size === 2;
    },
  };
  const failover = new DiskFailover({
    diskMonitor: monitor,
    clock,
    logger,
    peers: () => [2, 3],
    groups: () => [group],
    checkDisk: (peer) => after(times[peer]).then(() => true),
    onChange: (hasWithdrawn) => changes.push(hasWithdrawn ? 'withdrew' : 'returned'),
  });
  monitor.onCheck = () => void failover.check();
  const pass = async (durationMs) => {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 100) {
      clock.stall(100);
      clock.runTimers();
      await turn();
    }
  };
  const write = () => void disk.writeFile('/data/log', new Uint8Array(1));
  return { clock, times, lines, changes, monitor, disk, pass, write };
}

test('a read that hangs withdraws the node until it returns, although writes succeed', async () => {
  const { clock, times, lines, changes, disk, pass } = fixture();
  times.read = 60_000;
  void disk.list('/data/index');
  await pass(4900);
  assert.deepEqual(lines, []);
  await pass(1100);
  assert.deepEqual(changes, ['withdrew']);
  assert.match(lines[0], /^the disk hangs: reading \/data\/index did not finish within 5 s; .*thread pool/);
  await pass(53_000);
  assert.deepEqual(changes, ['withdrew']);
  await pass(3000);
  assert.deepEqual(changes, ['withdrew', 'returned']);
  assert.deepEqual([lines.length, clock.timers], [3, 0]);
});

test('a paused process does not take its old writes for a hang', async () => {
  const { clock, times, lines, pass, write } = fixture();
  times.write = HOUR_MS + 1000;
  write();
  clock.stall(HOUR_MS);
  await pass(10_000);
  assert.deepEqual(lines, []);
});

test('an operation on a whole file has 20 seconds', async () => {
  const { times, changes, disk, pass } = fixture();
  times.read = HOUR_MS;
  void disk.readFile('/data/checkpoint');
  await pass(19_000);
  assert.deepEqual(changes, []);
  await pass(2000);
  assert.deepEqual(changes, ['withdrew']);
});

for (const [title, ownMs, peers, expected] of [
  ['equally slow disks keep their roles', 8000, { 2: 8000, 3: 8000 }, []],
  ['one very slow disk withdraws once', 8000, {}, ['withdrew']],
  ['slow peers take over from a hanging disk', HOUR_MS, { 2: 2000, 3: 2000 }, ['withdrew']],
  ['a node stays if a second disk hangs', HOUR_MS, { 3: HOUR_MS }, []],
  ['a node stays if a peer is down', HOUR_MS, { 3: new FlotillaError('NO_LEADER', 'link') }, []],
])
  test(title, async () => {
    const { times, lines, changes, pass, write } = fixture();
    Object.assign(times, { write: ownMs }, peers);
    for (let round = 0; round < 6; round++) {
      write();
      await pass(10_000);
    }
    assert.deepEqual(changes, expected);
    assert.match(lines.at(-1), expected.length > 0 ? /the other nodes take over/ : /waiting for the disk/);
  });

test('a withdrawn node tolerates a busy peer, but returns if the others lose their majority', async () => {
  const { times, changes, disk, pass } = fixture();
  times.read = HOUR_MS;
  void disk.list('/data');
  await pass(6000);
  times[2] = 4000;
  await pass(10_000);
  assert.deepEqual(changes, ['withdrew']);
  times[2] = HOUR_MS;
  await pass(10_000);
  assert.deepEqual(changes, ['withdrew', 'returned']);
});
