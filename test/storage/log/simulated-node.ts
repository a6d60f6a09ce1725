import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { actorId, type GroupId, groupId, logIndex, type Random, term } from '../../../src/base/index.ts';
import { MACHINES } from '../../../src/cluster/index.ts';
import type { LogRecord } from '../../../src/codecs/index.ts';
import { SimulatedDisk } from '../../../src/sim/runtime/disk.ts';
import { SimulatedDirectory } from '../../../src/sim/runtime/disk-tree.ts';
import { EventQueue, HostClock } from '../../../src/sim/runtime/time.ts';
import { withNextBoot, withStamps } from '../../../src/storage/directory/index.ts';
import { diskBudget } from '../../../src/storage/disk/index.ts';
import {
  type LevelStorage,
  type NodeIdentity,
  openStorage,
  type QuarantinePolicy,
} from '../../../src/storage/index.ts';
import { CLUSTER, INCARNATION, membershipOf } from '../fixture.ts';

/** A node's storage on a simulated disk. Simulated time advances only while a test waits for it. */
export class SimulatedNode {
  readonly disk: SimulatedDisk;
  identity: NodeIdentity = {
    actor: actorId(1),
    instance: '',
    secret: '',
    bootCounter: 0,
    boots: [],
    clusterId: CLUSTER,
  };
  isDiskOk = true;
  /** The limit on open databases, which applies from the next start. Default: unlimited. */
  databases: number | undefined;
  quarantine: QuarantinePolicy | undefined;
  /** The number of fsyncs of files, directories and databases. */
  syncs = 0;
  private readonly queue = new EventQueue();
  private life = 0;
  private running: LevelStorage | undefined;

  constructor(random: Random) {
    this.disk = new SimulatedDisk(this.queue, random);
    this.disk.root.make('groups', new SimulatedDirectory());
    this.disk.root.sync();
    this.disk.faults.syncDelayMs = () => {
      this.syncs++;
      return 0;
    };
  }

  get storage(): LevelStorage {
    return this.running ?? assert.fail('the node is not running');
  }

  async start(segmentBytes = 1024 * 1024): Promise<void> {
    const { queue, disk } = this;
    const life = ++this.life;
    const schedule = (delayMs: number, run: () => void): void =>
      queue.after(delayMs, () => {
        if (this.life === life) run();
      });
    disk.attach(schedule);
    this.identity = withNextBoot(this.identity);
    const clock = new HostClock({ queue, schedule, rate: 1, offsetMs: () => 0 });
    const { databases } = this;
    if (databases !== undefined) Object.assign(disk, { budget: diskBudget({ databases, indexFiles: 1 }, clock) });
    this.running = await openStorage({
      directory: { path: '/', groupsPath: '/groups', identity: this.identity },
      clock,
      machines: MACHINES,
      disk,
      segmentBytes,
      quarantine: this.quarantine,
      isDiskOk: () => this.isDiskOk,
    });
    this.identity = withStamps(this.identity);
  }

  crash(isPowerCut: boolean): void {
    this.life++;
    this.running = undefined;
    this.disk.crash(isPowerCut);
  }

  async create(group: GroupId): Promise<void> {
    const membership = membershipOf(1);
    await this.storage.createGroup({ group, incarnation: INCARNATION, machine: 'stream', membership });
  }

  /** Persists the records with a hard state in term `ofTerm`. */
  write(group: number, records: readonly LogRecord[], ofTerm = 1, truncateAfter?: number): Promise<void> {
    const hardState = { term: term(ofTerm), vote: undefined };
    const after = truncateAfter === undefined ? undefined : logIndex(truncateAfter);
    return this.storage.persist([{ group: groupId(group), records, hardState, truncateAfter: after }]);
  }

  async readAll(group: number): Promise<LogRecord[]> {
    const log = this.storage.group(groupId(group));
    const records: LogRecord[] = [];
    for (;;) {
      const part = await log.read(logIndex(records.length + 1), logIndex(Number.MAX_SAFE_INTEGER), 700);
      if (part.length === 0) return records;
      records.push(...part);
    }
  }

  /** Runs up to `count` scheduled events. */
  async step(count: number): Promise<void> {
    await setImmediate();
    for (let left = count; left > 0 && this.queue.nextMs < Number.POSITIVE_INFINITY; left--) {
      this.queue.runNext();
      await setImmediate();
    }
  }

  pass(ms: number): Promise<void> {
    return this.until(new Promise((resolve) => this.queue.after(ms, resolve)));
  }

  /** Advances simulated time until `operation` settles. */
  async until<Result>(operation: Promise<Result>): Promise<Result> {
    let isOver = false;
    const end = (): void => {
      isOver = true;
    };
    operation.then(end, end);
    await setImmediate();
    while (!isOver) {
      assert.ok(this.queue.nextMs < Number.POSITIVE_INFINITY, 'deadlock: no timer is pending');
      this.queue.runNext();
      await setImmediate();
    }
    return await operation;
  }
}
