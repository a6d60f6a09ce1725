/** A Raft group is independent of its state machine, so this test runs one that only adds numbers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import {
  type ActorId,
  actorId,
  FlotillaError,
  type GroupId,
  groupId,
  assert as invariant,
  LIMITS,
  type LogIndex,
  logIndex,
  uint64At,
  viewOf,
  writeUint64,
} from '../../src/base/index.ts';
import type { LogRecord } from '../../src/codecs/index.ts';
import { ActiveVersion } from '../../src/operations/index.ts';
import type { Message } from '../../src/raft/index.ts';
import { Campaigns } from '../../src/raft-group/host/campaigns.ts';
import { CacheBudget, Deadlines, RaftGroup } from '../../src/raft-group/index.ts';
import type {
  Admission,
  Command,
  CommandPosition,
  CommittedRecord,
  Decision,
  MachineKind,
  StateMachine,
} from '../../src/state-machines/index.ts';
import { memberOf, RecordingObserver, trackPromise } from '../support/fakes/group-parts.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';
import { emptyGroupDisk, MemoryStorage } from '../support/fakes/memory-storage.ts';

const GROUP = groupId(7);
const ACTORS = [1, 2, 3].map(actorId);

interface Add extends Command {
  readonly amount: number;
}

/** A sum that admission keeps at or below 100. */
class Sum implements StateMachine {
  appliedIndex: LogIndex;
  total: number;

  constructor(appliedIndex: LogIndex, total: number) {
    this.appliedIndex = appliedIndex;
    this.total = total;
  }

  /** Applied records can be deleted, because the state is self-contained. */
  get expendableIndex(): LogIndex {
    return this.appliedIndex;
  }

  apply({ kind, index, payload }: CommittedRecord): void {
    invariant(index === this.appliedIndex + 1, 'records are applied in order');
    if (kind === 'settings') this.total += uint64At(payload, 0);
    this.appliedIndex = index;
  }

  encode(): Uint8Array {
    const bytes = new Uint8Array(16);
    writeUint64(viewOf(bytes), 0, this.appliedIndex);
    writeUint64(viewOf(bytes), 8, this.total);
    return bytes;
  }
}

class SumAdmission implements Admission<Add, Sum> {
  private open: { readonly index: LogIndex; readonly amount: number }[] = [];

  decide({ amount }: Add, { total }: Sum): Decision {
    const promised = this.open.reduce((sum, each) => sum + each.amount, total);
    if (promised + amount <= 100) return { kind: 'append' };
    const error = new FlotillaError('INVALID_ARGUMENT', `${promised} and ${amount} are more than 100`);
    return { kind: 'refuse', error, isCertain: false };
  }

  appended({ amount }: Add, { index }: CommandPosition): void {
    this.open.push({ index, amount });
  }

  applied(index: LogIndex): void {
    this.open = this.open.filter((each) => each.index > index);
  }
}

const SUM_KIND: MachineKind<Add, Sum> = {
  name: 'sum',
  initial: () => new Sum(logIndex(0), 0),
  decode: (bytes) => new Sum(logIndex(uint64At(bytes, 0)), uint64At(bytes, 8)),
  admission: () => new SumAdmission(),
  write: (payload, [command]) => writeUint64(viewOf(payload), 0, command?.amount ?? 0),
};

const add = (actor: number, amount: number): Add => ({
  kind: 'settings',
  actor: actorId(actor),
  payloadBytes: 8,
  eventCount: 0,
  amount,
});

interface Node {
  readonly group: RaftGroup<Add, Sum>;
  readonly clock: ManualClock;
}

/** Three nodes whose messages arrive without delay. */
class SumCluster {
  readonly nodes = new Map<ActorId, Node>();
  private readonly inFlight: { from: ActorId; to: ActorId; message: Message; records: readonly LogRecord[] }[] = [];

  constructor() {
    const membership = { voters: ACTORS, outgoing: [], learners: [], members: ACTORS.map(memberOf) };
    for (const self of ACTORS) {
      this.start(self, new MemoryStorage(new Map([[GROUP, emptyGroupDisk(membership, SUM_KIND)]])));
    }
    for (const { group } of this.nodes.values())
      for (const peer of ACTORS) if (peer !== group.self) group.onLink(peer, 'open');
  }

  group(actor: number): RaftGroup<Add, Sum> {
    const node = this.nodes.get(actorId(actor));
    assert.ok(node !== undefined);
    return node.group;
  }

  async advance(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 10) {
      for (const { clock } of this.nodes.values()) {
        clock.stall(10);
        clock.runTimers();
      }
      await this.settle();
    }
  }

  async settle(): Promise<void> {
    for (let quiet = 0; quiet < 3;) {
      const due = this.inFlight.splice(0);
      for (const { from, to, message, records } of due) this.group(to).onMessage(from, message, records);
      const ran = [...this.nodes.values()].map(({ clock }) => clock.runSoon()).includes(true);
      await turn();
      quiet = due.length > 0 || ran ? 0 : quiet + 1;
    }
  }

  private start(self: ActorId, storage: MemoryStorage): void {
    const clock = new ManualClock();
    let drawn = self;
    const node = {
      self,
      settings: {
        electionTimeoutMs: 1000,
        heartbeatIntervalMs: 100,
        replicationWindow: { bytes: 1024 * 1024, messages: 16 },
      },
      cache: new CacheBudget(1024 * 1024),
      storage,
      transport: {
        send: (to: ActorId, _group: GroupId, message: Message, records: readonly LogRecord[]) =>
          this.inFlight.push({ from: self, to, message, records }) > 0,
      },
      clock,
      activeVersion: new ActiveVersion(1),
      clocks: { toleranceMs: LIMITS.clockToleranceMs, readingOf: () => undefined, steadyMs: () => 0 },
      deadlines: new Deadlines(clock, 50),
      campaigns: new Campaigns(),
      random: () => (drawn++ % 10) / 10,
      onFatal: (error: unknown) => assert.fail(String(error)),
    };
    const group = new RaftGroup<Add, Sum>({
      node,
      group: GROUP,
      observer: new RecordingObserver(),
      kind: SUM_KIND,
      toLeader: { forward: (leader, _, command) => this.group(leader).propose(command) },
    });
    this.nodes.set(self, { group, clock });
    group.start();
  }
}

test('a custom state machine gets replication, admission, forwarding and confirmed reads', async () => {
  const cluster = new SumCluster();
  await cluster.advance(3000);
  const leader = ACTORS.find((actor) => cluster.group(actor).role === 'leader');
  assert.ok(leader !== undefined);
  const follower = ACTORS.find((actor) => actor !== leader) ?? actorId(1);
  const fates = [add(leader, 30), add(leader, 40), add(leader, 50)].map((each) =>
    trackPromise(cluster.group(leader).execute(each)),
  );
  const forwarded = trackPromise(cluster.group(follower).submit(add(follower, 20)));
  await cluster.advance(200);
  assert.deepEqual(
    fates.map(({ state, code }) => code ?? state),
    ['resolved', 'resolved', 'INVALID_ARGUMENT'],
    'in-flight commands count',
  );
  assert.equal(forwarded.state, 'resolved');
  const confirmed = trackPromise(cluster.group(follower).confirmReadIndex());
  await cluster.advance(200);
  assert.equal(confirmed.state, 'resolved');
  assert.deepEqual(
    ACTORS.map((actor) => cluster.group(actor).state.machine.total),
    [90, 90, 90],
  );
});
