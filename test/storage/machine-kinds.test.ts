/**
 * The storage looks up a Raft group's state machine in `MachineKinds`, by a name that is stored in the group's files.
 */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { actorId, logIndex } from '../../src/base/index.ts';
import type { LogRecord } from '../../src/codecs/index.ts';
import type { MachineKinds } from '../../src/raft-group/index.ts';
import { systemClock } from '../../src/raft-group/time/system-clock.ts';
import { openNodeDirectory, openStorage, type StorageOptions } from '../../src/storage/index.ts';
import { append, CLUSTER, GROUP, INCARNATION, membershipOf, RecordChain, scratchDirectory } from './fixture.ts';

/** A state machine that only counts events. */
class EventCount {
  appliedIndex = logIndex(0);
  readonly expendableIndex = logIndex(0);
  private count = 0;

  apply({ index, eventCount }: LogRecord): void {
    this.appliedIndex = index;
    this.count += eventCount;
  }

  encode(): Uint8Array {
    return Buffer.from(`${this.appliedIndex} ${this.count}`);
  }

  static initial(): EventCount {
    return new EventCount();
  }

  static decode(bytes: Uint8Array): EventCount {
    const [index, count] = Buffer.from(bytes).toString().split(' ').map(Number);
    const state = new EventCount();
    state.appliedIndex = logIndex(index ?? 0);
    state.count = count ?? 0;
    return state;
  }
}

/** Runs `action` on the storage in `dataDir`, and closes it. */
async function withStorage(
  dataDir: string,
  machines: MachineKinds,
  action: (storage: Awaited<ReturnType<typeof openStorage>>) => Promise<void>,
): Promise<void> {
  const directory = await openNodeDirectory({ dataDir, actor: actorId(1), hasPeers: false });
  try {
    const options: StorageOptions = { directory, clock: systemClock, machines, segmentBytes: 8 * 1024 };
    const storage = await openStorage(options);
    try {
      await action(storage);
      await directory.joinCluster(CLUSTER);
    } finally {
      await storage.close();
    }
  } finally {
    await directory.close();
  }
}

async function filled(t: TestContext): Promise<string> {
  const dataDir = await scratchDirectory(t);
  await withStorage(dataDir, { count: EventCount }, async (storage) => {
    const log = await storage.createGroup({
      group: GROUP,
      incarnation: INCARNATION,
      machine: 'count',
      membership: membershipOf(1),
    });
    const chain = new RecordChain();
    for (let write = 0; write < 30; write++) await storage.persist(append(chain.addMany(2, { bytes: 400, events: 3 })));
    log.recordCommitIndex(logIndex(60));
  });
  return dataDir;
}

test('checkpoints use the kind of state machine that the Raft group was created with', async (t) => {
  const dataDir = await filled(t);
  for (let start = 0; start < 2; start++) {
    await withStorage(dataDir, { count: EventCount }, async (storage) => {
      const log = storage.group(GROUP);
      assert.equal(log.recovered.machine, 'count');
      assert.equal(Buffer.from(log.recovered.state).toString(), '60 180');
      const point = log.cutPoint(logIndex(60));
      assert.ok(point > 0);
      assert.equal(Buffer.from((await log.checkpointAt(point)).state).toString(), `${point} ${3 * point}`);
    });
  }
});

test('rejects a Raft group with an unknown state machine and leaves it unchanged', async (t) => {
  const dataDir = await filled(t);
  for (const machines of [{}, { toString: EventCount }])
    await assert.rejects(
      withStorage(dataDir, machines, async () => undefined),
      { code: 'UPGRADE_NEEDED', message: /group 1 runs a state machine of the kind "count"/ },
    );
  await withStorage(dataDir, { count: EventCount }, async (storage) =>
    assert.equal(storage.group(GROUP).recovered.tail.index, 60),
  );
});
