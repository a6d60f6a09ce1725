import { actorId, counter, type JobState, present } from '../../../src/base/index.ts';
import { compileErasureSelector, packBody } from '../../../src/codecs/index.ts';
import type { Event, EventId } from '../../../src/event/index.ts';
import { parkedEventOf } from '../../../src/event/index.ts';
import {
  type ConsumerGroup,
  type CounterRange,
  type GroupSettings,
  isIn,
  mergeRanges,
} from '../../../src/state-machines/stream/index.ts';
import type { WorkerJoin } from '../../../src/stream/consumers/base/consumer.ts';
import { parkedCopies } from '../../../src/stream/consumers/base/parked.ts';
import type {
  ConsumerGroupStats,
  ConsumerHandle,
  ConsumerPort,
  Delivery,
  JobInfo,
  Settlement,
  Stream,
} from '../../../src/stream/index.ts';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';
import { TestCluster, type TestClusterOptions } from '../../support/fakes/test-cluster.ts';

export interface TestConsumer {
  readonly handle: ConsumerHandle;
  /** Deliveries that the test has not taken yet. */
  readonly inbox: Delivery[];
  /** By delivery id, the claims that a worker has received after their deliveries. */
  readonly claims: Map<number, string>;
}

/** The consumer group `a` on in-memory nodes. */
export class TestGroup {
  readonly cluster: TestCluster;
  private leader = 1;

  private constructor(options: TestClusterOptions) {
    this.cluster = new TestCluster(options);
  }

  static async create(changes: Partial<GroupSettings> = {}, options: TestClusterOptions = {}): Promise<TestGroup> {
    const group = new TestGroup(options);
    await group.cluster.elect(1);
    const settings = { ...GROUP_SETTINGS, ...changes };
    await group.run(group.stream.consumers.changes.commit({ action: 'create', name: 'a', settings, position: 0 }));
    return group;
  }

  get stream(): Stream {
    return this.cluster.stream(this.leader);
  }

  get state(): ConsumerGroup {
    return present(this.stream.state.groups.get('a'), 'the group exists');
  }

  async run<Result>(action: Promise<Result>): Promise<Result> {
    return (await Promise.all([action, this.cluster.propagateCommit()]))[0];
  }

  async append(namespaces: readonly string[], bytes = 0): Promise<void> {
    const data = new Uint8Array(bytes);
    await this.run(this.stream.submit(packBody(namespaces.map((namespace) => ({ namespace, data })))));
  }

  async set(changes: Partial<GroupSettings>): Promise<void> {
    await this.run(
      this.stream.consumers.changes.commit({
        action: 'set',
        name: 'a',
        settings: { ...this.state.settings, ...changes },
      }),
    );
  }

  /** Like {@link set}, but as the service does it: connected consumers keep their events. */
  async update(changes: Partial<GroupSettings>): Promise<void> {
    await this.finish(
      this.stream.consumers.changes.update('a', ({ settings }) => ({ settings: { ...settings, ...changes } })),
    );
  }

  /** Like {@link run}, for an action with several commits. */
  async finish<Result>(action: Promise<Result>): Promise<Result> {
    let isDone = false;
    const done = (): void => {
      isDone = true;
    };
    action.then(done, done);
    while (!isDone) await this.cluster.propagateCommit();
    return await this.run(action);
  }

  async join(credit = 1000, kind?: ConsumerPort['kind'], worker?: WorkerJoin): Promise<TestConsumer> {
    const inbox: Delivery[] = [];
    const claims = new Map<number, string>();
    const port: ConsumerPort = {
      address: '',
      kind,
      deliver: (some) => void inbox.push(...some),
      claims: (all) => {
        for (const [id, claim] of all) claims.set(id, claim);
      },
      follows: () => true,
      ended: () => undefined,
    };
    const joining = this.stream.consumers.join('a', port, worker);
    const handle = await (worker ? this.finish(joining) : this.run(joining));
    handle.grant(credit);
    await this.cluster.settle();
    return { handle, inbox, claims };
  }

  async settle({ handle }: TestConsumer, answers: Partial<Settlement>): Promise<void> {
    const settlement = { acknowledged: [], refused: [], extended: [], ...answers };
    handle.grant(settlement.acknowledged.length + settlement.refused.length);
    await this.run(handle.settle(settlement));
  }

  /** Acknowledges events until none arrive, and returns their counters. Stuck ones are retried after `retryMs`. */
  async work(
    member: TestConsumer,
    isStuck = (_: Delivery): boolean => false,
    retryMs = 600_000,
    idleMs = 500,
  ): Promise<number[]> {
    const counters: number[] = [];
    for (;;) {
      for (let ms = 0; ms < idleMs && member.inbox.length === 0; ms += 500) await this.cluster.advance(500);
      const deliveries = member.inbox.splice(0);
      if (deliveries.length === 0) return counters;
      const done = deliveries.filter((each) => !isStuck(each));
      counters.push(...done.map(({ event }) => event.id.counter));
      const refused = deliveries.filter((each) => !done.includes(each)).map(({ id }) => ({ id, retryMs }));
      await this.settle(member, { acknowledged: done.map(({ id }) => id), refused });
    }
  }

  /** Replays or drops the parked events that match, and returns their counters. */
  async unpark(isReplay: boolean, matches = (_: Event): boolean => true): Promise<number[]> {
    const { consumers } = this.stream;
    const counters: number[] = [];
    await consumers.unpark('a', async ({ unparked }) => {
      const copies: CounterRange[] = [];
      for await (const page of parkedCopies(consumers['options'].log, 'a', [1, this.stream.state.lastCounter]))
        for (const { event, copyId } of page.map(parkedEventOf)) {
          if (isIn(unparked, copyId.counter) || !matches(event)) continue;
          copies.push([copyId.counter, copyId.counter]);
          counters.push(event.id.counter);
        }
      return { copies: mergeRanges(copies), count: copies.length, lost: 0, isReplay };
    });
    return counters;
  }

  stats(): Promise<ConsumerGroupStats> {
    return this.run(this.stream.consumers.count(this.state, 1000));
  }

  async retain(maxEvents: number): Promise<void> {
    await this.run(
      this.stream.changeSettings({ maxEvents, keepUnfinished: this.stream.state.settings?.keepUnfinished ?? false }),
    );
    await this.cluster.advance(1500);
  }

  /** Neither this method nor the next advances time. */
  async job(at: number): Promise<JobInfo | undefined> {
    return await this.stream.consumers.single.get('a', await this.idAt(at), () => true);
  }

  async cancel(at: number): Promise<JobState | undefined> {
    return await this.stream.consumers.single.cancel('a', await this.idAt(at), () => true);
  }

  private async idAt(at: number): Promise<EventId> {
    const sought = counter(Math.max(1, at));
    return (await this.stream.events.locate(sought))?.id ?? { counter: sought, actor: actorId(1) };
  }

  async erase(glob: string): Promise<void> {
    const selector = compileErasureSelector({ filter: { globs: [glob] } });
    const erasing = this.stream.eraser.erase({ selector, account: '', reason: '' });
    await Promise.all([erasing, this.cluster.advance(500)]);
  }

  async transfer(): Promise<void> {
    const to = (this.leader % 3) + 1;
    await this.finish(this.stream.group.transferLeadership(1000, actorId(to)));
    this.leader = to;
    await this.cluster.propagateCommit();
  }

  async failOver(): Promise<void> {
    await this.cluster.propagateCommit();
    const old = this.leader;
    this.cluster.crash(old);
    this.leader = (old % 3) + 1;
    await this.cluster.elect(this.leader);
    this.cluster.start(old);
    await this.cluster.advance(500);
  }
}

export function jobs(count: number, prefix = '/jobs'): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}/${at}`);
}
