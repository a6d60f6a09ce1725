import { FlotillaError, LIMITS, type Term } from '../../base/index.js';
import {
  type ConsumerGroup,
  encodeProgress,
  type GroupChange,
  groupCommand,
  lagOf,
  type Unparking,
} from '../../machine/stream/index.js';
import type { EventIndex } from '../event-index/index.js';
import type { StreamOptions } from '../stream-group.js';
import { Feed } from './feed.js';
import { GroupShare } from './group-memory.js';
import type { Delivery, MemberPort, Seat, Settlement } from './member.js';
import type { AppendProgress } from './progress-keeper.js';
import { PullingMember, type PullTerms } from './pulling-member.js';
import { Runner, type RunnerFigures } from './runner.js';

/** Which of a group's parked events are parked no more; undefined: nothing changes. */
type ChooseParked = (group: ConsumerGroup) => Promise<Unparking | undefined>;

interface Running {
  /** As it was when the runner began. */
  readonly group: ConsumerGroup;
  readonly term: Term;
  readonly runner: Runner;
}

/** The consumer groups of a stream, as this node has them. They run on the stream's leader. */
export class Consumers {
  private readonly options: Pick<StreamOptions, 'group' | 'clock' | 'budget'> & { readonly index: EventIndex };
  private readonly append: AppendProgress;
  private readonly running = new Map<string, Running>();
  private readonly pulling = new Map<string, PullingMember>();
  /** How many entries with progress of each group are proposed and have not taken effect. */
  private readonly writing = new Map<string, number>();
  private runs = 0;
  private unparking: Promise<unknown> = Promise.resolve();

  constructor(options: Consumers['options'], append: AppendProgress) {
    this.options = options;
    this.append = append;
  }

  /** What the members of a group hold; there are none on another node than the leader. */
  figuresOf({ name }: Pick<ConsumerGroup, 'name'>): RunnerFigures {
    return this.running.get(name)?.runner.figures ?? { inFlight: 0, members: [] };
  }

  /** On the leader; resolves when the change is in force here. */
  async change(change: GroupChange): Promise<void> {
    const { group } = this.options;
    await group.execute(groupCommand(group.self, change));
  }

  /**
   * Takes some of a group's parked events off, on the leader, as `choose` says: one call after another, so that none is
   * chosen twice. Rejects with NOT_READY where the group has changed meanwhile; then nothing was done.
   */
  unpark(name: string, choose: ChooseParked): Promise<void> {
    const done = this.unparking.then(() => this.unparkNow(name, choose));
    this.unparking = done.catch(() => undefined);
    return done;
  }

  private async unparkNow(name: string, choose: ChooseParked): Promise<void> {
    const { group } = this.options;
    const { term } = group;
    await group.confirmReadIndex();
    const state = group.state.machine.groups.get(name);
    if (state === undefined) throw unknownGroup(name);
    const unparking = await choose(state);
    if (unparking === undefined || unparking.count + unparking.lost === 0) return;
    const { generation } = state;
    const payload = encodeProgress({ ...NO_PROGRESS, group: state.name, generation, unparking });
    try {
      await this.append({ term, group: state.name, generation, payload });
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'DELIVERY_EXPIRED') throw error;
      throw new FlotillaError(
        'NOT_READY',
        `consumer group "${name}" was changed concurrently; nothing was done: try again`,
        {
          cause: error,
        },
      );
    }
  }

  /** Rejects with NOT_FOUND, and with NOT_LEADER on another node than the leader. */
  async join(name: string, port: MemberPort): Promise<Seat> {
    const { group } = this.options;
    // A new leader has applied all that came before it then.
    await group.confirmReadIndex();
    if (group.role !== 'leader')
      throw new FlotillaError('NOT_LEADER', "consumer groups run on the stream's leader; connect to the leader");
    const state = group.state.machine.groups.get(name);
    if (state === undefined) throw unknownGroup(name);
    const { runner } = this.running.get(state.name) ?? this.begin(state);
    return runner.join(port);
  }

  /** Events for a caller that answers for them by {@link settle}. Rejects as {@link join} does. */
  pull(name: string, terms: PullTerms, signal?: AbortSignal): Promise<readonly Delivery[]> {
    return this.pullingMember(name).pull(terms, signal);
  }

  /** Resolves when they are committed. Rejects with DELIVERY_EXPIRED where one counts no more: none does then. */
  settle(name: string, settlement: Settlement): Promise<void> {
    return this.pullingMember(name).settle(settlement);
  }

  private pullingMember(name: string): PullingMember {
    const { clock, group } = this.options;
    const state = group.state.machine.groups.get(name);
    if (state === undefined) throw unknownGroup(name);
    const known = this.pulling.get(state.name);
    if (known !== undefined) return known;
    const member: PullingMember = new PullingMember({
      clock,
      firstWaitMs: lagOf(state, group.state.machine.nextCounter) > 0 ? LIMITS.firstPullMs : 0,
      leaseMs: state.settings.ackTimeoutMs,
      join: (port) => this.join(name, port),
      onLeft: () => {
        if (this.pulling.get(state.name) === member) this.pulling.delete(state.name);
      },
    });
    this.pulling.set(state.name, member);
    return member;
  }

  /** Called often: ends what another node leads now, and begins anew what was changed. */
  notice(): void {
    if (this.running.size === 0) return;
    const { group } = this.options;
    for (const [name, { group: begun, term, runner }] of this.running) {
      const state = group.state.machine.groups.get(name);
      const reason = this.reasonToEnd(name, term, begun, state);
      if (reason !== undefined) runner.stop(reason);
    }
  }

  stop(): void {
    const reason = new FlotillaError('SHUTTING_DOWN', 'the node is stopping; continue on another node');
    for (const { runner } of this.running.values()) runner.stop(reason);
  }

  private reasonToEnd(
    name: string,
    term: Term,
    begun: ConsumerGroup,
    state: ConsumerGroup | undefined,
  ): FlotillaError | undefined {
    const { group } = this.options;
    // In a later term what was on its way into the log may be there, or not.
    if (group.role !== 'leader' || group.term !== term)
      return new FlotillaError('NOT_LEADER', "this node is no longer the stream's leader; connect to the new leader");
    if (state === undefined) return unknownGroup(name);
    const { generation, settings, webhook } = begun;
    if (state.generation === generation && state.settings === settings && state.webhook === webhook) return undefined;
    return new FlotillaError('NOT_READY', `consumer group "${name}" was reset or changed; join it again`);
  }

  private begin(state: ConsumerGroup): Running {
    const { group, index, clock, budget } = this.options;
    const { name, position, settled, settings } = state;
    // An event that is being answered would be delivered again, and answered twice.
    if (this.writing.has(name))
      throw new FlotillaError(
        'NOT_READY',
        `consumer group "${name}" is still writing earlier acknowledgements; join it again`,
      );
    const memory = new GroupShare(budget.groupMemory);
    const feed = new Feed({
      group,
      index,
      turns: budget.turns,
      memory,
      name,
      filter: settings.filter,
      position,
      settled,
    });
    const runner: Runner = new Runner({
      group: state,
      term: group.term,
      clock,
      // 53 bits: a term, a run of the group in it, and a number.
      firstDelivery: (group.term % 2 ** 13) * 2 ** 40 + (++this.runs % 2 ** 8) * 2 ** 32,
      read: (signal) => feed.read(signal),
      append: (...entry) => this.appendFor(runner, ...entry),
      memory,
      onStopped: () => this.running.delete(name),
    });
    const running = { group: state, term: group.term, runner };
    this.running.set(state.name, running);
    return running;
  }

  /** A runner that has stopped may write the answers of its members until its successor begins. */
  private async appendFor(
    runner: Runner,
    ...[progress, batch]: Parameters<AppendProgress>
  ): ReturnType<AppendProgress> {
    const { group: name } = progress;
    if ((this.running.get(name)?.runner ?? runner) !== runner)
      throw new FlotillaError(
        'DELIVERY_EXPIRED',
        `consumer group "${name}" was changed; the events will be redelivered`,
      );
    const count = (entries: number): void => {
      const open = (this.writing.get(name) ?? 0) + entries;
      if (open === 0) this.writing.delete(name);
      else this.writing.set(name, open);
    };
    const done = (): void => count(-1);
    count(1);
    const appended = this.append(progress, batch);
    appended.then(({ index }) => this.options.group.state.reached(index)).then(done, done);
    return await appended;
  }
}

const NO_PROGRESS = { position: 0, settled: [], failed: [], acknowledged: 0, parked: 0, skipped: 0 };

export function unknownGroup(name: string): FlotillaError {
  return new FlotillaError('NOT_FOUND', `consumer group "${name}" not found`);
}
