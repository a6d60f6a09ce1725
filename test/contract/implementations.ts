import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { actorId, type GroupId, groupId, seededRandom } from '../../src/base/index.ts';
import { MACHINES } from '../../src/cluster/index.ts';
import type { Storage } from '../../src/raft-group/index.ts';
import { systemClock } from '../../src/raft-group/time/system-clock.ts';
import { SimulatedDisk } from '../../src/sim/runtime/disk.ts';
import { EventQueue } from '../../src/sim/runtime/time.ts';
import { STREAM_KIND } from '../../src/state-machines/stream/index.ts';
import { type Disk, type LevelStorage, openStorage } from '../../src/storage/index.ts';
import { nodeDisk } from '../../src/storage/level/node-disk.ts';
import { FailingDisk } from '../storage/failing-disk.ts';
import { afterwards, CLUSTER, INCARNATION, membershipOf, scratchDirectory } from '../storage/fixture.ts';
import { emptyGroupDisk, type GroupDisk, MemoryStorage } from '../support/fakes/memory-storage.ts';
import { followMacRules, followWindowsRules } from '../support/faults/platform-rules.ts';

/** The Raft groups in each storage under test. They start empty, with actor 1 as the only member. */
export const GROUPS: readonly GroupId[] = [groupId(1), groupId(2)];

/** An implementation of `Storage`, with hooks to reopen it and inject disk failures. */
export interface StorageUnderTest {
  readonly storage: Storage;
  /** Closes the storage and reopens it from the persisted data. */
  reopen(): Promise<StorageUnderTest>;
  /** Makes all later writes fail. */
  breakDisk(): void;
}

export interface StorageImplementation {
  readonly name: string;
  open(t: TestContext): Promise<StorageUnderTest>;
}

/** Small segments, so that a log has many. */
const SEGMENT_BYTES = 8 * 1024;

/** The host's disk as it is and, on Linux, as it would behave on the other systems. */
const REAL_DISKS: Record<string, (t: TestContext) => unknown> = {
  'a real disk': () => undefined,
  ...(process.platform === 'linux' && {
    'a real disk under the rules of Windows': followWindowsRules,
    'a real disk under the rules of macOS': followMacRules,
  }),
};

export const STORAGES: readonly StorageImplementation[] = [
  ...Object.entries(REAL_DISKS).map(([name, followRules]) => ({
    name: `LevelDB on ${name}`,
    open: async (t: TestContext) => {
      const path = await scratchDirectory(t);
      followRules(t);
      const disk = new FailingDisk(Number.POSITIVE_INFINITY);
      return await openLevel(t, { disk, breakDisk: () => (disk.changesLeft = 0) }, path, true);
    },
  })),
  {
    name: 'LevelDB storage on the simulated disk',
    open: async (t) => {
      const disk = simulatedDisk();
      const breakDisk = (): void => {
        disk.faults.full = true;
      };
      return await openLevel(t, { disk, breakDisk }, '/node', true);
    },
  },
  {
    name: 'memory',
    open: async () => {
      const disk = (): GroupDisk => {
        const empty = emptyGroupDisk(membershipOf(1), STREAM_KIND);
        return { ...empty, checkpoint: { ...empty.checkpoint, incarnation: INCARNATION } };
      };
      return await Promise.resolve(openMemory(new Map(GROUPS.map((group) => [group, disk()]))));
    },
  },
];

/** Returns a simulated disk that completes each operation in the next event loop iteration. */
export function simulatedDisk(): SimulatedDisk {
  const disk = new SimulatedDisk(new EventQueue(), seededRandom(1));
  disk.attach((_, run) => setImmediate(run));
  return disk;
}

export interface DiskImplementation {
  readonly name: string;
  /** Returns the disk and the path of an empty directory on it. */
  open(t: TestContext): Promise<{ readonly disk: Disk; readonly path: string }>;
}

export const DISKS: readonly DiskImplementation[] = [
  ...Object.entries(REAL_DISKS).map(([name, followRules]) => ({
    name,
    open: async (t: TestContext) => {
      const path = await scratchDirectory(t);
      followRules(t);
      return { disk: nodeDisk, path };
    },
  })),
  {
    name: 'the simulated disk',
    open: async () => {
      const disk = simulatedDisk();
      await disk.makeDirectory('/here');
      return { disk, path: '/here' };
    },
  },
];

async function openLevel(
  t: TestContext,
  below: { readonly disk: Disk; readonly breakDisk: () => void },
  path: string,
  isNew: boolean,
): Promise<StorageUnderTest> {
  const { disk, breakDisk } = below;
  const groupsPath = join(path, 'groups');
  const identity = {
    actor: actorId(1),
    instance: 'a'.repeat(32),
    secret: '',
    bootCounter: 1,
    boots: [],
  } as const;
  if (isNew) {
    if (path === '/node') await disk.makeDirectory(path);
    await disk.makeDirectory(groupsPath);
  }
  const directory = { path, groupsPath, identity: isNew ? identity : { ...identity, clusterId: CLUSTER } };
  const storage: LevelStorage = await openStorage({
    directory,
    clock: systemClock,
    machines: MACHINES,
    disk,
    segmentBytes: SEGMENT_BYTES,
  });
  let isClosed = false;
  const close = async (): Promise<void> => {
    if (isClosed) return;
    isClosed = true;
    await storage.close();
  };
  // A test may have broken the disk.
  afterwards(t, () => close().catch(() => undefined));
  if (isNew)
    for (const group of GROUPS)
      await storage.createGroup({ group, incarnation: INCARNATION, machine: 'stream', membership: membershipOf(1) });
  return {
    storage,
    breakDisk,
    reopen: async () => {
      await close();
      return await openLevel(t, below, path, false);
    },
  };
}

function openMemory(disks: Map<GroupId, GroupDisk>): StorageUnderTest {
  const storage = new MemoryStorage(disks);
  return {
    storage,
    breakDisk: () => storage.fail(new Error('the disk is broken')),
    reopen: async () => {
      await storage.close();
      return openMemory(disks);
    },
  };
}
